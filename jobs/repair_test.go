package jobs_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The connection stalls during a Start, which fails. Afterwards the job either runs or does not exist, as the error says.
func TestFailedStartLeavesNoJobWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		afterRecord bool
		outcome     error
	}{
		"the reply for the record is late": {false, cluster.ErrNotDelivered},
		"the message is lost":              {true, cluster.ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := natstest.Start(t)
			proxy := natstest.NewProxy(t, srv.URL())
			open := func(url string, cfg cluster.Config) *cluster.Node {
				nc, err := cluster.Dial(t.Context(), url)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(nc.Close)
				cfg.Cluster = "c"
				n, err := cluster.New(nc, cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = n.Close() })
				return n
			}
			worker := open(srv.URL(), cluster.Config{})
			jobs.Handle(worker, func(_ context.Context, m *cluster.Msg[reindex]) (int, error) { return m.Body.Version, nil })
			if err := worker.Join(t.Context()); err != nil {
				t.Fatal(err)
			}
			is(t, worker, "x", "not found 0") // creates the bucket
			var hold sync.Once
			// Inject is called when the message is built, which is after the record has been written.
			starter := open(proxy.URL(), cluster.Config{Inject: func(context.Context, nats.Header) { hold.Do(proxy.Hold) }})
			if err := starter.Observe(t.Context()); err != nil {
				t.Fatal(err)
			}
			if !c.afterRecord {
				hold.Do(proxy.Hold)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := jobs.Start(ctx, starter, "x", cluster.Any(), reindex{7}); !errors.Is(err, c.outcome) {
				t.Fatalf("got %v, want %v", err, c.outcome)
			}
			if c.afterRecord {
				proxy.Drop()
			}
			changes, err := worker.Conn().SubscribeSync("catga.c.job.*")
			if err == nil {
				err = worker.Conn().Flush()
			}
			if err != nil {
				t.Fatal(err)
			}
			proxy.Release()
			if _, err := changes.NextMsg(30 * time.Second); err != nil {
				t.Fatalf("the record has not changed: %v", err)
			}
			ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			got, err := jobs.Result[int](ctx, worker, "x")
			if c.afterRecord && got != 7 || !c.afterRecord && !errors.Is(err, jobs.ErrNotFound) {
				t.Errorf("the result is %d, %v", got, err)
			}
		})
	}
}

// An outage interrupts more starts than a node keeps track of. Afterwards no job is left without its message.
func TestManyFailedStartsLeaveNoJobWaiting(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const count = 1030
		srv := natstest.Memory(t)
		nc := srv.Dial(t)
		var sends atomic.Int32
		stalled, resume := context.WithCancel(t.Context())
		n, err := cluster.New(nc, cluster.Config{Cluster: "c", Inject: func(context.Context, nats.Header) {
			sends.Add(1)
			<-stalled.Done()
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		jobs.Handle(n, func(context.Context, *cluster.Msg[reindex]) (int, error) { return 0, nil })
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		is(t, n, "x", "not found 0") // This creates the bucket.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var starts sync.WaitGroup
		for i := range count {
			starts.Go(func() { _ = jobs.Start(ctx, n, strconv.Itoa(i), cluster.Any(), reindex{i}) })
		}
		time.Sleep(2 * time.Second)
		if got := sends.Load(); got != 1024 {
			t.Errorf("%d starts have written a record, want as many as can be repaired", got)
		}
		resume()
		starts.Wait()
		time.Sleep(10 * time.Second)
		if page, err := jobs.List(t.Context(), n, jobs.Filter{State: jobs.Waiting}); err != nil || len(page.Jobs) > 0 {
			t.Errorf("%d jobs are waiting, %v", len(page.Jobs), err)
		}
	})
}
