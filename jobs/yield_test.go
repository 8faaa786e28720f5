package jobs_test

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// holdMessages returns a configuration whose messages stay in flight after their outcome until release is closed, as if
// the write took that long.
func holdMessages(id string, release <-chan struct{}) cluster.Config {
	hold := func(next cluster.Handler) cluster.Handler {
		return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			defer func() { <-release }()
			return next(ctx, m)
		}
	}
	return cluster.Config{Node: id, Middleware: []func(cluster.Handler) cluster.Handler{hold}}
}

func TestOutcomesInFlightAreBounded(t *testing.T) {
	natstest.Heavy(t)
	const count = 40
	two := cluster.Concurrency(2)
	for name, tc := range map[string]struct {
		opts   []cluster.HandleOption
		result string
		err    error
		key    bool
		want   int32
	}{
		"two slots":     {opts: []cluster.HandleOption{two}, want: 2 + 32},
		"one slot":      {opts: []cluster.HandleOption{cluster.Concurrency(1)}, want: 1},
		"cluster limit": {opts: []cluster.HandleOption{cluster.ClusterLimit(3)}, want: 3},
		"shared limit":  {opts: []cluster.HandleOption{cluster.SharedLimit("db", 3)}, want: 3},
		"large results": {opts: []cluster.HandleOption{two}, result: strings.Repeat("x", 40<<10), want: 2},
		"rejected jobs": {opts: []cluster.HandleOption{two}, err: &cluster.HandlerError{Code: 409}, want: 2},
		"jobs of a key": {key: true, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c := clustertest.New(t)
				var begun atomic.Int32
				release := make(chan struct{})
				n := c.Join(holdMessages("n", release), func(n *cluster.Node) {
					jobs.Handle(n, func(context.Context, *cluster.Msg[reindex]) (string, error) {
						begun.Add(1)
						return tc.result, tc.err
					}, tc.opts...)
				})
				items := newItems(count)
				for i := range items {
					if tc.key {
						items[i].To = cluster.Key("k")
					}
				}
				wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
				time.Sleep(5 * time.Second)
				if stats := n.Stats()[0]; begun.Load() != tc.want || stats.InFlight > stats.Places {
					t.Errorf("%d jobs have begun and %d are running, want %d to have begun", begun.Load(), stats.InFlight, tc.want)
				}
				close(release)
				c.Settle()
				if begun.Load() != count {
					t.Errorf("%d runs of %d jobs", begun.Load(), count)
				}
			})
		})
	}
}

func TestLeaveStoresTheOutcomesInFlight(t *testing.T) {
	const count = 10
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var log runLog
		last := make(chan struct{})
		n := c.Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reindex]) (int, error) {
				defer func() {
					if len(log.list()) == count {
						close(last)
					}
				}()
				time.Sleep(time.Duration(m.Body.Version) * time.Millisecond)
				return log.handle(ctx, m)
			})
		})
		c.SetLatency(20 * time.Millisecond)
		wantError(t, jobs.StartBatch(t.Context(), n, newItems(count)), nil)
		<-last
		wantError(t, n.Leave(t.Context()), nil)
		successor := c.Node("successor", log.register)
		for i := range count {
			is(t, successor, strconv.Itoa(i), "done 1 "+strconv.Itoa(i))
		}
		c.Settle()
		if runs := clustertest.Handled[reindex](c); len(runs) != count {
			t.Error("deliveries:", runs)
		}
	})
}

// The first node dies with all outcomes in flight. Its successor stores each before it frees the slot, so that another
// crash would count against no more messages than it has slots.
func TestJobsRunAgainAfterACrashBeforeTheirOutcomes(t *testing.T) {
	const count = 10
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var second runLog
		cut := make(chan struct{})
		n := c.Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[reindex]) (int, error) {
				<-cut
				return -1, nil
			})
		})
		wantError(t, jobs.StartBatch(t.Context(), n, newItems(count)), nil)
		time.Sleep(50 * time.Millisecond) // The records do not say yet that the jobs are running.
		c.Cut("n")
		close(cut)
		time.Sleep(time.Millisecond)
		if stats := n.Stats()[0]; stats.Received != count || stats.InFlight != 0 {
			t.Errorf("%d jobs have begun, and %d still have slots", stats.Received, stats.InFlight)
		}
		c.Kill("n")
		release := make(chan struct{})
		successor := c.Join(holdMessages("successor", release), func(n *cluster.Node) {
			jobs.Handle(n, second.handle, cluster.Concurrency(2))
		})
		time.Sleep(30 * time.Second) // The reconciler would need a minute.
		if runs := second.list(); len(runs) != 2 {
			t.Error("runs while no message can finish:", runs)
		}
		close(release)
		c.Settle()
		for i := range count {
			is(t, successor, strconv.Itoa(i), "done 1 "+strconv.Itoa(i))
		}
	})
}

// A middleware that repeats a suspended job must not run it in a slot that another job has taken over.
func TestMiddlewareCannotRunAJobWithoutASlot(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		repeat := func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				if reply, err := next(ctx, m); err == nil {
					return reply, nil
				}
				time.Sleep(2 * time.Second) // The job's sleep is over by then.
				return next(ctx, m)
			}
		}
		var running atomic.Int32
		n := c.Join(cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{repeat}}, func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reindex]) (int, error) {
				if err := jobs.Sleep(ctx, "first", time.Second); err != nil {
					return 0, err
				}
				defer running.Add(-1)
				if running.Add(1) > 2 {
					t.Error("more jobs run than there are slots")
				}
				time.Sleep(time.Second)
				return m.Body.Version, nil
			}, cluster.Concurrency(2))
		})
		wantError(t, jobs.StartBatch(t.Context(), n, newItems(6)), nil)
		time.Sleep(20 * time.Second)
		for i := range 6 {
			is(t, n, strconv.Itoa(i), "done 1 "+strconv.Itoa(i))
		}
	})
}

// Fake time passes only while outcomes linger and no job can begin, which two slow jobs bring about.
func TestOnlyTheOutcomesOfABacklogLinger(t *testing.T) {
	natstest.Heavy(t)
	isSlow := func(id string) bool { return strings.HasSuffix(id, "9") }
	for count, wantDelay := range map[int]bool{1: false, 20: false, 100: true} {
		t.Run(strconv.Itoa(count), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				c := clustertest.New(t)
				var isDelayed atomic.Bool
				timeHandler := func(next cluster.Handler) cluster.Handler {
					return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
						begin := time.Now()
						reply, err := next(ctx, m)
						if time.Since(begin) > 0 && !isSlow(m.ID) {
							isDelayed.Store(true)
						}
						return reply, err
					}
				}
				var log runLog
				n := c.Join(cluster.Config{Node: "n", Middleware: []func(cluster.Handler) cluster.Handler{timeHandler}}, func(n *cluster.Node) {
					jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reindex]) (int, error) {
						if isSlow(m.ID) {
							time.Sleep(50 * time.Millisecond)
						}
						return log.handle(ctx, m)
					}, cluster.Concurrency(2))
				})
				wantError(t, n.PauseKind(t.Context(), "reindex"), nil)
				wantError(t, jobs.StartBatch(t.Context(), n, newItems(count)), nil)
				wantError(t, n.ResumeKind(t.Context(), "reindex"), nil)
				c.Settle()
				for i := range count {
					is(t, n, strconv.Itoa(i), "done 1 "+strconv.Itoa(i))
				}
				if isDelayed.Load() != wantDelay {
					t.Errorf("an outcome was delayed: %v, want %v", isDelayed.Load(), wantDelay)
				}
			})
		})
	}
}
