package state_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func TestMessagesAreThereWhenTheCallReturns(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		ctx := t.Context()
		relay := openShop(t, c.Node("relay", nil))
		relay.mustAdd("k", relay.send(cluster.Any(), "elects the relay"))
		shops := []shop{relay, openShop(t, c.Node("member", nil)), openObserver(t, worker)}
		c.SetLatency(2 * time.Millisecond)

		for i, s := range shops {
			calls := []func(...state.Option) error{
				func(opts ...state.Option) error { return s.add("k", opts...) },
				func(opts ...state.Option) error { return s.Delete(ctx, "k", opts...) },
				func(opts ...state.Option) error {
					_, err := s.UpdateMany(ctx, []string{"a", "b"}, func(m map[string]int) error { m["a"]++; return nil }, opts...)
					return err
				},
			}
			for j, call := range calls {
				id := fmt.Sprint(i, "-", j)
				job := must(jobs.Pack(ctx, s.node, id, cluster.Any(), ticket{id}))
				must(0, call(state.Send(job), s.remind("timeout-"+id, "timeout")))

				if _, err := jobs.Get(ctx, worker, id); err != nil {
					t.Errorf("jobs.Get(%s) = %v, want the job", id, err)
				}
				if err := worker.Cancel(ctx, "timeout-"+id); err != nil {
					t.Errorf("Cancel(timeout-%s) = %v, want nil", id, err)
				}
			}
		}
	})
}

func TestCloseLeavesNoRowBehind(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		c.SetLatency(2 * time.Millisecond)
		member, observer := (*cluster.Node).Join, (*cluster.Node).Observe
		for i, enter := range []func(*cluster.Node, context.Context) error{observer, member, member, observer} {
			s := openShop(t, must(cluster.New(worker.Conn(), cluster.Config{Cluster: worker.Cluster()})))
			must(0, enter(s.node, t.Context()))
			s.mustAdd("k", s.send(cluster.Any(), "paid"))
			must(0, s.node.Close())

			if rows := s.countRows(); rows > 0 {
				t.Fatalf("process %d has left %d rows, want none", i, rows)
			}
		}
	})
}

func TestCallWaitsOnlyForItsOwnRowsAndOnlyBriefly(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		accept := s.refuseKeyed()
		measure := func(ctx context.Context, opts ...state.Option) time.Duration {
			began := time.Now()
			must(s.Update(ctx, "k", func(*int) error { return nil }, opts...))
			return time.Since(began)
		}
		short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()

		if took := measure(short, s.send(cluster.Key("k"), "a")); took != 200*time.Millisecond {
			t.Errorf("a call with a deadline took %v, want 200ms", took)
		}
		if took := measure(t.Context(), s.send(cluster.Key("k"), "b"), s.send(cluster.Any(), "c")); took.Round(time.Second/4) != time.Second {
			t.Errorf("a call for a full destination took %v, want 1s", took)
		}
		if took := measure(t.Context(), s.send(cluster.Any(), "d")); took > 50*time.Millisecond {
			t.Errorf("a call for another destination took %v, want at most 50ms", took)
		}

		accept()
		clustertest.RequireSent(c, receipt{"c"}, receipt{"d"}, receipt{"a"}, receipt{"b"})
	})
}

func TestConcurrentCallsShareTheRelay(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		s.mustAdd("k", s.send(cluster.Any(), "elects the relay"))
		c.SetLatency(time.Millisecond)
		requests := must(worker.Conn().SubscribeSync("$JS.API.>"))

		const calls = 100
		var callers sync.WaitGroup
		for i := range calls {
			callers.Go(func() { must(0, s.add(fmt.Sprint(i), s.send(cluster.Any(), "paid"))) })
		}
		callers.Wait()

		reads := 0
		for m, err := requests.NextMsg(0); err == nil; m, err = requests.NextMsg(0) {
			if strings.Contains(m.Subject+string(m.Data), wire.OutboxRowPrefix) {
				reads++
			}
		}
		if rows := s.countRows(); reads >= calls || rows > 0 {
			t.Errorf("%d calls have read the outbox %d times and left %d rows, want fewer reads than calls and no row", calls, reads, rows)
		}
	})
}

func TestCallsOnTheRelayingNodePollAfterEachPage(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		s.mustAdd("k", s.send(cluster.Any(), "elects the relay"))
		c.SetLatency(time.Millisecond)
		requests := must(worker.Conn().SubscribeSync("$JS.API.>"))

		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				for range 10 {
					must(0, s.add(fmt.Sprint(i), s.send(cluster.Any(), "paid")))
				}
			})
			time.Sleep(time.Millisecond) // Callers that are in step share their reads anyway.
		}
		callers.Wait()

		polls, pages := 0, 0
		for m, err := requests.NextMsg(0); err == nil; m, err = requests.NextMsg(0) {
			switch request := string(m.Data); {
			case !strings.Contains(request, wire.OutboxRowPrefix):
			case strings.Contains(request, `"seq":1,`):
				polls++
			case strings.Contains(request, `"batch"`):
				pages++
			}
		}
		// The first caller that wakes does not wait for the others to share its read, and a few calls find the relay idle.
		if limit := 2*pages + pages/2; polls > limit {
			t.Errorf("the calls have polled %d times for %d pages, want at most %d times", polls, pages, limit)
		}
	})
}
