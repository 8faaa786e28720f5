package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// endAsTold is a handler whose input says how the job ends.
func (r *route) endAsTold(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
	if first, err := jobs.Step(ctx, "input", func(context.Context) (flow, error) { return m.Body, nil }); first != m.Body {
		return errors.Join(err, errors.New("the step belongs to another job"))
	}
	switch m.Body.Data {
	case "fail":
		return cluster.Permanent(errors.New("blocked"))
	case "cancel", "sleep":
		return jobs.Sleep(ctx, "nap", day)
	case "linger":
		return r.cleanUpSlowly(ctx, make(chan bool, 1))
	case "undo":
		r.addUndo(ctx, "undone")
	case "bad undo":
		jobs.Undo(ctx, "refund", func(context.Context) error { return errors.New("no bank") })
	case "reject":
	default:
		r.ran.add(m.Body.Data)
		return nil
	}
	return &cluster.HandlerError{Code: 409, Message: "no"}
}

func (r *route) pack(t *testing.T, n *cluster.Node, id, data string) cluster.Packed {
	t.Helper()
	p, err := jobs.Pack(t.Context(), n, id, r.to, flow{data}, jobs.ReplaceFailed())
	wantError(t, err, nil)
	return p
}

func TestReplaceFailedReplacesOnlyFailures(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		ctx, n := t.Context(), r.join(r.endAsTold)
		for _, way := range []string{"start ", "batch ", "packed "} {
			var items []jobs.BatchItem
			for _, data := range []string{"fail", "reject", "cancel", "sleep", "old"} {
				wantError(t, jobs.Start(ctx, n, way+data, r.to, flow{data}), nil)
				items = append(items, jobs.BatchItem{ID: way + data, To: r.to, Message: flow{"new"}})
			}
			r.Settle()
			wantError(t, jobs.Cancel(ctx, n, way+"cancel"), nil)
			for _, item := range items {
				switch way {
				case "start ":
					wantError(t, jobs.Start(ctx, n, item.ID, r.to, item.Message, jobs.ReplaceFailed()), nil)
				case "batch ":
					wantError(t, jobs.StartBatch(ctx, n, items, jobs.ReplaceFailed()), nil)
				default:
					wantError(t, jobs.SendPacked(ctx, n, []cluster.Packed{r.pack(t, n, item.ID, "new")}), nil)
				}
			}
			r.Settle()
			for _, item := range items[:3] {
				is(t, n, item.ID, `done 1 "new"`)
			}
			wantFlow(t, n, way+"sleep", jobs.Waiting, "nap")
			wantFlow(t, n, way+"old", jobs.Done, "old")
		}
		if letters := deadLetters(t, n); len(letters) != 0 {
			t.Errorf("the old jobs have left %v", letters)
		}
	})
}

func TestReplacementWaitsUntilTheWorkHasStopped(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		ctx, n := t.Context(), r.join(r.endAsTold)
		for _, id := range []string{"linger", "undo"} {
			wantError(t, jobs.Start(ctx, n, id, r.to, flow{id}), nil)
			time.Sleep(500 * time.Millisecond) // The handler or the undo begins.
			if id == "linger" {
				wantError(t, jobs.Cancel(ctx, n, id), nil)
			}
			errs := batchErrors(t, jobs.SendPacked(ctx, n, []cluster.Packed{r.pack(t, n, id, "early"), r.pack(t, n, "behind", "sleep")}))
			wantError(t, errs[0], cluster.ErrNotDelivered)
			if isKeyed := fmt.Sprint(r.to) == fmt.Sprint(cluster.Key("k")); isKeyed != (errs[1] != nil) {
				t.Errorf("the next packed job got %v", errs[1])
			}
			var wins atomic.Int32
			var starts sync.WaitGroup
			for range 4 {
				starts.Go(func() {
					if err := jobs.Start(ctx, n, id, r.to, flow{"new"}, jobs.ReplaceFailed(), jobs.FailIfExists()); err != nil {
						wantError(t, err, cluster.ErrDuplicate)
					} else if wins.Add(1) > 1 {
						t.Error("two starts have replaced the job")
					}
				})
			}
			starts.Wait()
			r.Settle()
		}
		r.ran.want(t, "cleaned", "new", "undone", "new")
	})
}

func TestReplaceFailedRefusesAndWarns(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		ctx, n := t.Context(), r.join(r.endAsTold)
		start(t, n, "saga", flow{"bad undo"})
		first, second := r.pack(t, n, "x", "fail"), r.pack(t, n, "x", "reject")
		for _, row := range []cluster.Packed{first, second, first, second} { // A relay repeats its rows.
			wantError(t, jobs.SendPacked(ctx, n, []cluster.Packed{row}), nil)
			r.Advance(time.Minute)
		}
		is(t, n, "x", "failed 1 no (409)")
		wantError(t, jobs.Start(ctx, n, "saga", r.to, flow{}, jobs.ReplaceFailed()), cluster.ErrNotDelivered)
		wantFlow(t, n, "saga", jobs.Failed, "no bank")
		wantError(t, jobs.Start(ctx, n, "y", r.to, flow{}, jobs.ReplaceFailed(), jobs.Reusable()), cluster.ErrNotDelivered)
		wantError(t, n.Send(ctx, r.to, flow{}, jobs.ReplaceFailed()), cluster.ErrNotDelivered)
		for range 2 {
			for range 3 {
				start(t, n, "x", flow{"reject"})
				wantError(t, jobs.Start(ctx, n, "x", r.to, flow{"another message"}), cluster.ErrDuplicate)
			}
			r.Advance(time.Minute)
		}
		if got := r.logs.Count("jobs.ReplaceFailed"); got != 2 || r.logs.Count("suppressed=2") != 1 {
			t.Errorf("%d warnings name the option, want one per minute", got)
		}
	})
}

func TestResumingParentReplacesAChildOnce(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			if m.ID == "child" {
				r.ran.add(m.Body.Data)
				return cluster.Permanent(errors.New("blocked"))
			}
			replace := func(ctx context.Context, data string) error {
				return jobs.Start(ctx, n, "child", cluster.Any(), flow{data}, jobs.ReplaceFailed())
			}
			if err := errors.Join(replace(ctx, "adopted"), jobs.Sleep(ctx, "nap", time.Minute)); err != nil {
				return err
			}
			inStep := func(ctx context.Context) error { return replace(ctx, "in a step") }
			if err := errors.Join(jobs.Do(ctx, "again", inStep), jobs.AwaitJobs(ctx, "child")); err != nil {
				return err
			}
			return replace(ctx, "after the wait")
		})
		start(t, n, "child", flow{"foreign"})
		r.Settle()
		start(t, n, "parent", flow{})
		r.Advance(time.Hour)
		r.ran.want(t, "foreign", "adopted", "in a step")
		wantFlow(t, n, "parent", jobs.Failed, "already awaited")
	})
}

func TestWaiterGetsTheOutcomeOfAReplacedJob(t *testing.T) {
	natstest.Heavy(t)
	for _, way := range []string{"PushOrStart", "ReplaceFailed"} {
		natstest.Bubble(t, func(t *testing.T) {
			ctx, c := t.Context(), clustertest.New(t)
			n := c.Node("n", func(n *cluster.Node) {
				jobs.Handle(n, func(_ context.Context, m *cluster.Msg[encode]) (bool, error) {
					return false, &cluster.HandlerError{Code: 409, Message: m.Body.URL}
				})
				jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[flow]) (string, error) {
					err := jobs.Start(ctx, n, "x", cluster.Any(), encode{"first"}, cluster.After(time.Minute))
					wantError(t, err, nil)
					if m.ID == "any" {
						_, err = jobs.AwaitAny(ctx, "end", day, jobs.OnJob("x"))
					} else {
						err = jobs.AwaitJobs(ctx, "x")
					}
					if err != nil {
						return "", err
					}
					_, err = jobs.Result[bool](ctx, n, "x")
					return fmt.Sprint(err), nil
				})
			})
			waiters := []string{"parent", "all", "any"}
			for _, id := range waiters {
				start(t, n, id, flow{})
				c.Settle()
			}
			wantError(t, n.PauseKind(ctx, "flow"), nil)
			wantError(t, jobs.Retry(ctx, n, "x"), nil)
			for range 2 {
				time.Sleep(time.Second) // The job ends.
				if way == "PushOrStart" {
					wantError(t, jobs.PushOrStart(ctx, n, "x", "item", 1, cluster.Any(), encode{"later"}), nil)
				} else {
					start(t, n, "x", encode{"later"}, jobs.ReplaceFailed())
				}
			}
			wantError(t, n.ResumeKind(ctx, "flow"), nil)
			c.Settle()
			wantFlow(t, n, "x", jobs.Failed, "later")
			for _, id := range waiters {
				wantFlow(t, n, id, jobs.Done, "first")
			}
		})
	}
}

func TestPackedStartsOfOneIDKeepTheirOrder(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		ctx, n := t.Context(), r.join(r.endAsTold)
		packPlain := func(id, data string) cluster.Packed {
			p, err := jobs.Pack(ctx, n, id, r.to, flow{data})
			wantError(t, err, nil)
			return p
		}
		start(t, n, "x", flow{"linger"})
		time.Sleep(500 * time.Millisecond) // The handler begins.
		wantError(t, jobs.Cancel(ctx, n, "x"), nil)
		rows := []cluster.Packed{r.pack(t, n, "x", "first"), packPlain("x", "second"), packPlain("y", "first"), r.pack(t, n, "y", "second")}
		errs := batchErrors(t, jobs.SendPacked(ctx, n, rows))
		for i, want := range []error{cluster.ErrNotDelivered, cluster.ErrNotDelivered, nil, nil} {
			wantError(t, errs[i], want)
		}
		time.Sleep(5 * time.Second) // The handler returns.
		wantError(t, jobs.SendPacked(ctx, n, rows[:2]), nil)
		r.Settle()
		wantFlow(t, n, "x", jobs.Done, "first")
		wantFlow(t, n, "y", jobs.Done, "first")
	})
}

func TestInterruptedReplacementLeavesOneWholeJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		ctx, n := t.Context(), r.join(r.endAsTold)
		for write, crashed := 1, true; crashed; write++ {
			id := fmt.Sprint("x", write)
			web := r.Node(id, nil)
			start(t, web, id, flow{"fail"})
			r.Settle()
			killed := r.KillAtWrite(id, write)
			_ = jobs.Start(ctx, web, id, r.to, flow{"new"}, jobs.ReplaceFailed())
			crashed = killed()
			time.Sleep(time.Minute) // The reconciler completes the start.
			hasLetter := slices.ContainsFunc(deadLetters(t, n), func(l cluster.DeadLetter) bool { return l.ID == id })
			if state := get(t, n, id).State; hasLetter != (state == jobs.Failed) {
				t.Errorf("after a crash at write %d, the job is %s, and has a dead letter: %v", write, state, hasLetter)
			}
		}
	})
}

func TestStalledOutboxDelaysFewLookupsOfAFailedJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		r.Node("database", func(n *cluster.Node) {
			n.HandleRaw(wire.OutboxKindPrefix+"main", func(ctx context.Context, _ *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				<-ctx.Done()
				return cluster.Raw{}, ctx.Err()
			})
		})
		n := r.join(r.endAsTold)
		start(t, n, "x", flow{"fail"})
		r.Settle()
		begin := time.Now()
		for range 10 {
			if state := get(t, n, "x").State; state != jobs.Failed {
				t.Errorf("the job is %s", state)
			}
		}
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("ten lookups took %v", took)
		}
	})
}
