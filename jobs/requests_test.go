package jobs_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// TestRequestsOfAJob pins the reads and writes of the entries of one job, from its start to its end. A write is listed as the
// state that it stores, or as "entry" if it stores a page or a pushed value.
func TestRequestsOfAJob(t *testing.T) {
	natstest.Heavy(t)
	succeed := func(context.Context) error { return nil }
	fail := func(context.Context) error { return errors.New("no mail server") }

	for name, c := range map[string]struct {
		handler func(ctx context.Context, n *cluster.Node) error
		later   func(ctx context.Context, n *cluster.Node) error // is called after a second
		want    string
	}{
		"plain": {
			handler: func(context.Context, *cluster.Node) error { return nil },
			want:    "waiting read done",
		},
		"progress": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				jobs.Progress(ctx, "half")
				time.Sleep(time.Second) // Only a job that takes a while stores that it is running.
				return nil
			},
			want: "waiting read running done",
		},
		"steps and a sleep": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				return errors.Join(jobs.Do(ctx, "a", succeed), jobs.Sleep(ctx, "nap", time.Second), jobs.Do(ctx, "b", succeed))
			},
			want: "waiting read running waiting read running running done",
		},
		"pages": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				return errors.Join(jobs.Sleep(ctx, "none", 0), runRows(ctx, 0, 2, 9<<10, new(atomic.Int64)), jobs.Sleep(ctx, "nap", time.Second))
			},
			want: "waiting read running entry entry waiting read read read read entry running done read read read entry entry entry",
		},
		"fallback": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				_ = jobs.Do(ctx, "mail", fail)
				return jobs.Do(ctx, "letter", succeed)
			},
			want: "waiting read running running done",
		},
		"exhausted step": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				_, err := jobs.TryStep(ctx, "mail", cluster.RetryPolicy{Retries: 1}, func(ctx context.Context) (int, error) { return 0, fail(ctx) })
				return err
			},
			want: "waiting read running waiting read read running running waiting read failed",
		},
		"signal": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				_, err := jobs.AwaitSignal[bool](ctx, "go", time.Hour)
				return err
			},
			later: func(ctx context.Context, n *cluster.Node) error { return jobs.Signal(ctx, n, "x", "go", true) },
			want:  "waiting read waiting read read waiting read done",
		},
		"push": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				_, err := jobs.AwaitAny(ctx, "next", time.Hour, jobs.OnPush("item", nil))
				return err
			},
			later: func(ctx context.Context, n *cluster.Node) error { return jobs.Push(ctx, n, "x", "item", 1) },
			want:  "waiting read waiting read read entry waiting read read running running done read entry",
		},
		"child": {
			handler: func(ctx context.Context, n *cluster.Node) error {
				return errors.Join(jobs.Start(ctx, n, "child", cluster.Any(), export{}, cluster.After(time.Second)), jobs.AwaitJobs(ctx, "child"))
			},
			want: "waiting read waiting read read running running done",
		},
		"undo": {
			handler: func(ctx context.Context, _ *cluster.Node) error {
				jobs.Undo(ctx, "refund", succeed)
				return errors.Join(jobs.Do(ctx, "charge", succeed), &cluster.HandlerError{Code: 409})
			},
			want: "waiting read running running running waiting read read running running failed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				n := clustertest.New(t).Node("n", func(n *cluster.Node) {
					handleExports(n)
					handleFlows(func(ctx context.Context, n *cluster.Node, _ string) (int, error) { return 0, c.handler(ctx, n) })(n)
				})
				is(t, n, "other", "not found 0") // This creates the bucket.
				requests := recordRequests(t, n, "x")

				startFlows(t, n, cluster.Any(), "x")
				time.Sleep(time.Second) // The job runs until it waits.
				if c.later != nil {
					wantError(t, c.later(t.Context(), n), nil)
				}
				time.Sleep(5 * time.Second) // Its timers run out.

				if got := requests(); got != c.want {
					t.Errorf("the requests are %q, want %q", got, c.want)
				}
			})
		})
	}
}

// recordRequests returns a function that lists the reads and writes of the entries of a job so far.
func recordRequests(t *testing.T, n *cluster.Node, id string) func() string {
	t.Helper()
	var mu sync.Mutex
	var requests []string
	record := wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, wire.JobKey(id))
	inbox := n.Conn().NewRespInbox()
	inbox = inbox[:strings.LastIndex(inbox, ".")] // The test kit reads too, on a connection of its own.

	_, err := n.Conn().Subscribe(">", func(m *nats.Msg) {
		mu.Lock()
		defer mu.Unlock()

		isRead := strings.Contains(m.Subject, ".GET.KV_") && strings.HasPrefix(m.Reply, inbox)
		switch {
		case m.Subject == record:
			j, _ := jobrecord.Decode(m.Data)
			requests = append(requests, string(j.State))
		case strings.HasPrefix(m.Subject, "$KV.") && strings.Contains(m.Subject, wire.JobKey(id)):
			requests = append(requests, "entry")
		case isRead && strings.Contains(m.Subject+string(m.Data), wire.JobKey(id)):
			requests = append(requests, "read")
		}
	})
	wantError(t, err, nil)

	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(requests, " ")
	}
}
