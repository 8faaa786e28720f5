package jobs_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// The first tick comes back as a first attempt while the second one is running, or after it has finished.
func TestSkipIfBusyDoesNotAbandonAJob(t *testing.T) {
	for name, snooze := range map[string]time.Duration{"busy": 3 * time.Second, "overtaken": 5500 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var (
					first   = make(chan string, 1)
					once    sync.Once
					running sync.Mutex
				)
				n := clustertest.New(t).Node("n", handleFlows(func(_ context.Context, _ *cluster.Node, id string) (_ bool, err error) {
					if !running.TryLock() {
						natstest.Violationf(t, "two ticks overlap")
						return false, nil
					}
					defer running.Unlock()
					once.Do(func() { first <- id; err = cluster.Snooze(snooze) })
					if err == nil {
						time.Sleep(3 * time.Second) // The next tick is due meanwhile.
					}
					return true, err
				}, cluster.Concurrency(4)))
				if err := n.Schedule(t.Context(), "poll", "*/2 * * * * *", flow{}, cluster.SkipIfBusy()); err != nil {
					t.Fatal(err)
				}
				id := <-first
				time.Sleep(3 * time.Second) // The second tick begins.
				if err := n.Unschedule(t.Context(), "poll"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second) // Both ticks finish.
				wantFlow(t, n, id, jobs.Done, "true")
			})
		})
	}
}

func TestReplayedRunKeepsItsMergedBodyUnlessALaterRunHasReplacedIt(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		seen := make(chan int, 10)
		x := &indexer{t: t, work: func(_ context.Context, m *cluster.Msg[reindex]) error {
			seen <- m.Body.Version
			if m.Body.Version < 3 {
				return cluster.Permanent(errors.New("the first run becomes a dead letter"))
			}
			return nil
		}}
		n := clustertest.New(t).Node("n", x.register)
		start(t, n, "x", reindex{1}, jobs.Coalesce(), cluster.After(time.Second))
		start(t, n, "x", reindex{2}, jobs.Coalesce())
		time.Sleep(3 * time.Second) // The merged run fails.
		failed, err := jobs.Get(t.Context(), n, "x")
		wantError(t, err, nil)
		wantError(t, jobs.Retry(t.Context(), n, failed.ID), nil)
		time.Sleep(time.Second) // It fails again.
		start(t, n, "x", reindex{3}, jobs.Coalesce())
		time.Sleep(time.Second) // The next run finishes.
		wantError(t, jobs.Retry(t.Context(), n, failed.ID), nil)
		time.Sleep(time.Second)
		if got := []int{<-seen, <-seen, <-seen}; !slices.Equal(got, []int{2, 2, 3}) || len(seen) > 0 {
			t.Errorf("the handler saw the versions %v and %d more, want [2 2 3]", got, len(seen))
		}
		is(t, n, failed.ID, "canceled 1 merged into another run")
	})
}

func TestStartIsNotMergedIntoAReplayedRun(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, indexed := t.Context(), make(chan int, 10)
		var fail sync.Once
		x := &indexer{t: t, work: func(ctx context.Context, m *cluster.Msg[reindex]) error {
			_, err := jobs.Step(ctx, "index", func(context.Context) (bool, error) {
				indexed <- m.Body.Version
				return true, nil
			})
			fail.Do(func() { err = cluster.Permanent(errors.New("the first run becomes a dead letter")) })
			if err == nil && m.Body.Version == 2 {
				time.Sleep(4 * time.Second) // The replay and the last start arrive meanwhile.
			}
			return err
		}}
		n := clustertest.New(t).Node("n", x.register)
		start(t, n, "x", reindex{1}, jobs.Coalesce())
		time.Sleep(time.Second)
		failed, err := jobs.Get(ctx, n, "x")
		if err != nil {
			t.Fatal(err)
		}
		start(t, n, "x", reindex{2}, jobs.Coalesce())
		time.Sleep(time.Second)
		if err := jobs.Retry(ctx, n, failed.ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		start(t, n, "x", reindex{3}, jobs.Coalesce())
		time.Sleep(4 * time.Second)
		var got []int
		for len(indexed) > 0 {
			got = append(got, <-indexed)
		}
		if !slices.Equal(got, []int{1, 2, 3}) {
			natstest.Violationf(t, "the step ran for the versions %v, want [1 2 3]", got)
		}
	})
}

// The child finds its result stored already, as it does when it repeats a write whose reply was lost.
func TestParentResumesAfterALostReply(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, n *cluster.Node, id string) (bool, error) {
			if id == "parent" {
				return true, jobs.AwaitJobs(ctx, "child")
			}
			time.Sleep(time.Second) // The parent suspends itself meanwhile.
			s := jobstore.New(jobstore.Config{NC: n.Conn(), Cluster: wire.Cluster(n.Cluster())})
			_, err := s.UpdateFunc(ctx, id, func(r *jobrecord.Record) jobrecord.Event { return jobrecord.Save{Run: r.Run, Then: jobrecord.Finish{}} })
			return true, err
		}, cluster.Concurrency(2)))
		startFlows(t, n, cluster.Any(), "child", "parent")
		time.Sleep(3 * time.Second) // This is too short for the parent to poll.
		wantFlow(t, n, "parent", jobs.Done, "true")
	})
}

func TestSignalDoesNotFindADeletedJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			return jobs.AwaitSignal[bool](ctx, "go", day)
		}))
		startFlows(t, n, cluster.Any(), "a")
		if err := errors.Join(jobs.Cancel(ctx, n, "a"), jobs.Delete(ctx, n, "a")); err != nil {
			t.Fatal(err)
		}
		if err := jobs.Signal(ctx, n, "a", "go", true); !errors.Is(err, jobs.ErrNotFound) {
			t.Errorf("got %v, want ErrNotFound", err)
		}
	})
}

func TestOverviewOmitsOutboxLookups(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			for _, kind := range []string{"order", wire.OutboxKindPrefix + "main"} {
				n.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
			}
		})
		if o, err := n.Overview(t.Context()); err != nil || len(o.Kinds) != 1 || o.Kinds[0].Kind != "order" {
			t.Errorf("the kinds are %+v, %v; want only order", o.Kinds, err)
		}
	})
}

func TestJobEndedFromOutsideWakesItsParent(t *testing.T) {
	for want, end := range map[jobs.State]func(context.Context, *cluster.Node) error{
		jobs.Canceled: func(ctx context.Context, n *cluster.Node) error {
			_, err := n.Queued().DropAll(ctx, cluster.QueuedFilter{Kind: "export"})
			return err
		},
		jobs.Failed: func(ctx context.Context, n *cluster.Node) error {
			s := jobstore.New(jobstore.Config{NC: n.Conn(), Cluster: wire.Cluster(n.Cluster())})
			err := s.Reporter().ReportDeadLetter(ctx, "child", "export", nil, errors.New("expired"))
			return err
		},
	} {
		t.Run(string(want), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				n := clustertest.New(t).Node("n", func(n *cluster.Node) {
					handleExports(n)
					handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
						return true, jobs.AwaitJobs(ctx, "child")
					})(n)
				})
				start(t, n, "child", export{}, cluster.After(time.Hour))
				start(t, n, "parent", flow{})
				time.Sleep(2 * time.Second)
				if err := end(t.Context(), n); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second) // The parent first polls after a minute.
				for id, want := range map[string]jobs.State{"child": want, "parent": jobs.Done} {
					if j, err := jobs.Get(t.Context(), n, id); err != nil || j.State != want {
						t.Errorf("got %+v, %v, want the state %s", j, err, want)
					}
				}
			})
		})
	}
}
