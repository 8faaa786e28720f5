package jobs_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestReusedIDIsReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(_ context.Context, m *cluster.Msg[encode]) (string, error) { return m.Body.URL, nil })
		ctx := t.Context()
		sameAsRaw := cluster.Raw{Name: "encode", Data: []byte(`{"URL":"1"}`)}
		for i, step := range []struct {
			send    func() error
			err     error
			letters int
		}{
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("a"), encode{"1"}) }, nil, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("a"), encode{"1"}) }, nil, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("a"), sameAsRaw) }, nil, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("a"), encode{"2"}) }, cluster.ErrDuplicate, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("b"), encode{"1"}) }, cluster.ErrDuplicate, 0},
			{func() error { return jobs.Start(ctx, n, "x", cluster.Key("a"), encode{"2"}, jobs.ReplaceFailed()) }, nil, 0},
			{func() error { return n.Send(ctx, cluster.Any(), encode{"3"}, cluster.ID("x")) }, nil, 1},
			{func() error { return n.Send(ctx, cluster.Any(), encode{"1"}, cluster.ID("y")) }, nil, 1},
			{func() error { return jobs.Start(ctx, n, "y", cluster.Any(), encode{"1"}) }, nil, 1},
			{func() error { return jobs.Start(ctx, n, "y", cluster.Any(), encode{"2"}) }, cluster.ErrDuplicate, 1},
		} {
			err := step.send()
			time.Sleep(time.Second) // The job runs.
			if got := len(deadLetters(t, n)); !errors.Is(err, step.err) || got != step.letters {
				t.Fatalf("step %d: got %v and %d dead letters, want %v and %d", i, err, got, step.err, step.letters)
			}
		}
		wantFlow(t, n, "x", jobs.Done, `"1"`)
	})
}

func TestStatusOfABadID(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(context.Context, *cluster.Msg[encode]) (int, error) { return 0, nil })
		start(t, n, "x", encode{})
		if err := jobs.Start(t.Context(), n, "", cluster.Any(), encode{}); cluster.HTTPStatus(err) != http.StatusBadRequest {
			t.Error(cluster.HTTPStatus(err), err)
		}
		if err := jobs.Start(t.Context(), n, "x", cluster.Any(), pay{}); cluster.HTTPStatus(err) != http.StatusConflict {
			t.Error(cluster.HTTPStatus(err), err)
		}
	})
}

// The record of a job outlives its delay, so that the job can be found and stays canceled.
func TestDelayedJobIsRetainedUntilDue(t *testing.T) {
	const year = 365 * 24 * time.Hour
	natstest.Bubble(t, func(t *testing.T) {
		n, _ := joinWorker(t, func(context.Context, *cluster.Msg[encode]) (int, error) {
			return 0, cluster.RetryAfter(year, errors.New("next year"))
		})
		start(t, n, "after", encode{}, cluster.After(year))
		start(t, n, "never", encode{}, cluster.At(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)))
		start(t, n, "repeated", encode{}, cluster.After(year))
		start(t, n, "repeated", encode{}, cluster.After(time.Hour))
		start(t, n, "canceled", encode{}, cluster.At(time.Now().Add(year)))
		start(t, n, "retried", encode{})
		if err := jobs.Cancel(t.Context(), n, "canceled"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // The job "retried" runs once.
		js, err := jetstream.New(n.Conn())
		if err != nil {
			t.Fatal(err)
		}
		bucket, err := js.Stream(t.Context(), "KV_catga-jobs_test")
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"after", "never", "repeated", "canceled", "retried"} {
			hash := sha256.Sum256([]byte(id))
			m, err := bucket.GetLastMsgForSubject(t.Context(), fmt.Sprintf("$KV.catga-jobs_test.%x", hash[:16]))
			if err != nil {
				t.Fatal(id, err)
			}
			if ttl, err := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader)); ttl <= year || err != nil {
				t.Errorf("%s is retained for %v, %v", id, ttl, err)
			}
		}
	})
}
