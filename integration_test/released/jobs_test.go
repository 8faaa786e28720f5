//go:build long

package released_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The service of a release handles these jobs.
type (
	purchase struct{ Outcome string }
	basket   struct{ Items, Padding string }
)

func (purchase) Kind() string { return "order" }
func (basket) Kind() string   { return "basket" }

// visit is a message that only the current node handles.
type visit struct{}

func (visit) Kind() string { return "visit" }

// The previous release runs the jobs. It drops the origin from their records, and knows no refused starts.
func TestUsedIDsBesideThePreviousRelease(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	url := startOldWorker(t)
	ctx := bounded(t)
	results := make(chan error, 2)
	n := joinCurrent(t, url, func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[visit]) error {
			err := jobs.Start(ctx, n, "x", cluster.Any(), purchase{fmt.Sprint("attempt ", m.Attempt)})
			if err == nil {
				_, err = jobs.Result[any](ctx, n, "x")
			}
			results <- err
			return cluster.RetryAfter(time.Millisecond, errors.New("not yet"))
		}, cluster.Retry(cluster.RetryPolicy{Retries: 1}))
	})

	if err := n.Send(ctx, cluster.Any(), visit{}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(<-results, <-results); err != nil {
		t.Errorf("a handler and its retry got %v, want nil", err)
	}
	if err := jobs.Start(ctx, n, "x", cluster.Any(), purchase{"attempt 1"}); err != nil {
		t.Errorf("a repeat got %v, want nil", err)
	}
	if err := jobs.Start(ctx, n, "x", cluster.Any(), purchase{"other"}); !errors.Is(err, cluster.ErrDuplicate) {
		t.Errorf("another body got %v, want ErrDuplicate", err)
	}

	t.Log("the old worker does not run a refused start, and continues with the next job of its key")
	var rows []cluster.Packed
	for _, id := range []string{"x", "next"} {
		rows = append(rows, must(t, func() (cluster.Packed, error) { return jobs.Pack(ctx, n, id, cluster.Key("k"), purchase{"failed"}) }))
	}
	if err := jobs.SendPacked(ctx, n, rows); err != nil {
		t.Fatal(err)
	}
	if _, err := jobs.Result[any](ctx, n, "next"); !strings.Contains(fmt.Sprint(err), "sold out") {
		t.Errorf("the next job got %v, want its rejection", err)
	}
	if _, err := jobs.Result[any](ctx, n, "x"); err != nil {
		t.Errorf("the first job got %v, want its result", err)
	}
}

func TestPushRetriesAJobOnThePreviousRelease(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	n := joinCurrent(t, startOldWorker(t), nil)
	ctx := bounded(t)

	// A new run would receive "end" and succeed. The retried job has stored the poison, so it fails again.
	var latest uint64
	for i, item := range []string{"poison", "end", "end"} {
		if err := jobs.PushOrStart(ctx, n, "x", "item", item, cluster.Any(), basket{}); err != nil {
			t.Fatal(err)
		}
		if _, err := jobs.Result[any](ctx, n, "x"); !strings.Contains(fmt.Sprint(err), "unknown item") {
			t.Fatalf("after push %d, the job got %v, want its failure", i, err)
		}

		natstest.Eventually(t, "the run has left a dead letter", func() bool {
			for letter, err := range n.DeadLetters().List(ctx, basket{}.Kind()) {
				if err == nil && letter.Seq > latest {
					latest = letter.Seq
					return true
				}
			}
			return false
		})
		if i == 1 { // The last push has to send a new message.
			if err := n.DeadLetters().Drop(ctx, latest); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// startOldWorker returns the URL of a cluster with one node of the previous release, and with that release's permissions.
func startOldWorker(t *testing.T) (url string) {
	t.Helper()
	program := must(t, previous.program)
	url = startServer(t, program)
	start(t, program, spec{ID: "old", URL: url, API: previous.api}).await(t, "joined")
	return url
}
