package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

func TestContinueKeepsWhatWasNotReceived(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			if m.ID == "parent" {
				return errors.Join(jobs.Start(ctx, n, "x", r.to, flow{}, jobs.Label("a", "b")), jobs.AwaitJobs(ctx, "x"))
			}
			r.addUndo(ctx, "undo "+m.Body.Data)
			if err := jobs.Sleep(ctx, "nap", time.Second); err != nil {
				return err
			}
			var item string
			if _, err := jobs.AwaitAny(ctx, "next", day, jobs.OnPush("item", &item), jobs.OnSignal("note", &item)); err != nil {
				return err
			}
			return jobs.Continue(ctx, flow{m.Body.Data + item})
		})
		ctx := t.Context()
		startFlows(t, n, r.to, "parent")
		r.Settle()
		for _, note := range []string{"c", "d"} {
			wantError(t, jobs.Push(ctx, n, "x", "item", "a", cluster.Unique("a")), nil)
			wantError(t, jobs.Push(ctx, n, "x", "item", "b"), nil)
			wantError(t, jobs.Signal(ctx, n, "x", "note", note), nil)
			r.Advance(10 * time.Second)
		}
		if d := inspect(t, n, "x"); d.Input != `{"Data":"abcbd"}` || d.Continuations != 5 || d.Parent != "parent" || d.Labels["a"] != "b" {
			t.Errorf("the job is %+v", d)
		}
		if history := r.History(); !strings.Contains(history, `continued with {"Data":"abc"}`) {
			t.Error("the history lacks the new input")
		}
		wantInTimeline(t, n, "x", "created; continued; attempt; sleep nap; wait any next")
		wantFlow(t, n, "parent", jobs.Waiting, "job x")
		wantError(t, jobs.Cancel(ctx, n, "x"), nil)
		r.Settle()
		r.ran.want(t, "undo abcbd")
		wantFlow(t, n, "parent", jobs.Done, "")
	})
}

func TestContinuedParentFreesTheChildrenThatItHasAwaited(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			switch m.Body.Data {
			case "child":
				return nil
			case "continued":
				return jobs.Sleep(ctx, "nap", day)
			}
			err := jobs.Start(ctx, n, m.ID+"/child", cluster.Any(), flow{"child"})
			if m.ID == "awaits" {
				err = errors.Join(err, jobs.AwaitJobs(ctx, m.ID+"/child"))
			}
			return errors.Join(err, jobs.Sleep(ctx, "nap", 2*time.Second), jobs.Continue(ctx, flow{"continued"}))
		})
		startFlows(t, n, cluster.Any(), "awaits", "may await later")
		time.Sleep(4 * time.Second)
		wantError(t, jobs.Delete(t.Context(), n, "awaits/child"), nil)
		wantError(t, jobs.Delete(t.Context(), n, "may await later/child"), jobs.ErrNotEnded)
	})
}

func TestContinueRefusesABadInput(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		inputs := map[string]cluster.Message{"is nil": nil, "not encode": encode{}, "the limit is": flow{strings.Repeat("x", 300<<10)}}
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			return jobs.Continue(ctx, inputs[m.ID])
		})
		for reason := range inputs {
			startFlows(t, n, cluster.Any(), reason)
			r.Settle()
			wantFlow(t, n, reason, jobs.Failed, reason)
		}
	})
}

func TestContinuationsCostTheSame(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) { compareContinuations(t, 80) })
}

func TestTenThousandContinuations(t *testing.T) {
	natstest.Slow(t)
	natstest.Bubble(t, func(t *testing.T) { compareContinuations(t, 10_000) })
}

// compareContinuations compares the last 20 continuations of a job with 20 early ones. Those receive a value, fill pages and
// start a child, and so does every hundredth in between.
func compareContinuations(t *testing.T, count int) {
	r := &route{Cluster: clustertest.New(t)}
	stops := []int{40, 60, count - 20, count}
	n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) (err error) {
		i, _ := strconv.Atoi(m.Body.Data)
		if m.ID != "x" || slices.Contains(stops, i) {
			if _, err := jobs.AwaitSignal[bool](ctx, "go", day); err != nil {
				return err
			}
		}
		if i < stops[1] || i >= stops[2] || i%100 == 0 {
			wantError(t, jobs.Push(ctx, n, "x", "item", i), nil)
			_, err = jobs.AwaitAny(ctx, "next", 0, jobs.OnPush("item", nil))
			err = errors.Join(err, runRows(ctx, 0, 2, 9<<10, new(atomic.Int64)), jobs.Start(ctx, n, fmt.Sprint("child ", i), cluster.Any(), flow{}))
		}
		wantError(t, err, nil)
		return jobs.Continue(ctx, flow{fmt.Sprint(i + 1)})
	})
	startFlows(t, n, cluster.Any(), "x")
	bucket := openStream(t, n, wire.Jobs)
	record := wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, wire.JobKey("x"))
	var writes, sizes []int
	for _, stop := range stops {
		if j := get(t, n, "x"); j.Continuations < stop && stop != stops[0] {
			wantError(t, jobs.Signal(t.Context(), n, "x", "go", true), nil)
		}
		for j := get(t, n, "x"); j.Continuations < stop || j.WaitsFor == ""; j = get(t, n, "x") {
			if time.Sleep(time.Second); j.State.Ended() { // The job runs to its next stop.
				t.Fatal(j)
			}
		}
		m, err := bucket.GetLastMsgForSubject(t.Context(), record)
		if err != nil {
			t.Fatal(err)
		}
		writes = append(writes, int(m.Sequence))
		sizes = append(sizes, len(m.Data))
	}
	early, late := writes[1]-writes[0], writes[3]-writes[2]
	t.Logf("20 continuations take %d and then %d writes, and the record has %v bytes", early, late, sizes)
	if late > early*5/4 || sizes[3] > sizes[0]*5/4 {
		t.Error("the cost has grown")
	}
	time.Sleep(130 * time.Second) // The emptied slots expire.
	for subject := range listJobSubjects(t, bucket) {
		if strings.HasPrefix(subject, record+"-") {
			t.Fatalf("an earlier continuation has left %s", subject)
		}
	}
	wantError(t, jobs.CancelWithChildren(t.Context(), n, "x"), nil)
	wantFlow(t, n, "child 0", jobs.Canceled, "")
}

// takeOneItem is a handler that receives one value and starts a child, whose ID is the same in each run.
func (r *route) takeOneItem(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
	if m.ID == "child" {
		r.ran.add(m.Body.Data)
		return nil
	}
	var item string
	if _, err := jobs.AwaitAny(ctx, "next", 0, jobs.OnPush("item", &item)); err != nil {
		return nil
	}
	if err := errors.Join(jobs.Start(ctx, n, "child", r.to, flow{item}), jobs.Sleep(ctx, "nap", time.Second)); err != nil || item != "bad" {
		return err
	}
	return &cluster.HandlerError{Code: 400, Message: "bad item"}
}

func TestPushOrStartLosesNoValue(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		n := r.join(r.takeOneItem)
		for _, burst := range []string{"a b a c", "c a", "bad left", "d a"} {
			for item := range strings.FieldsSeq(burst) {
				wantError(t, jobs.PushOrStart(t.Context(), n, "x", "item", item, r.to, flow{burst}, cluster.Unique(item), jobs.Label("a", "b")), nil)
			}
			r.Advance(10 * time.Second)
		}
		r.ran.want(t, "a", "b", "c", "bad", "d")
		wantFlow(t, n, "x", jobs.Done, `"d a"`)
		wantListed(t, n, jobs.Filter{Labels: map[string]string{"a": "b"}}, "x")
		wantInTimeline(t, n, "x", "dropped item the job has not received the last 1 of 5 values")
		wantInTimeline(t, n, "x", "restarted failed bad item")
	})
}

func TestPushOrStartFailsLoudly(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		ctx, n := t.Context(), r.join(r.takeOneItem)
		wantError(t, jobs.PushOrStart(ctx, n, "x", "itme", "a", r.to, flow{}), nil)
		r.Settle()
		wantFlow(t, n, "x", jobs.Failed, "in the queue itme")
		for reason, err := range map[string]error{
			"of kind flow":   jobs.PushOrStart(ctx, n, "x", "item", "c", r.to, encode{}),
			"only for Start": jobs.PushOrStart(ctx, n, "y", "item", "c", r.to, flow{}, jobs.Coalesce()),
			"one node":       jobs.PushOrStart(ctx, n, "y", "item", "c", cluster.All(), flow{}),
			"is nil":         jobs.PushOrStart(ctx, n, "y", "item", "c", r.to, nil),
			"encode":         jobs.PushOrStart(ctx, n, "y", "item", "c", r.to, encode{}),
		} {
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want %q", err, reason)
			}
		}
		is(t, n, "y", "not found 0")
		wantError(t, jobs.PushOrStart(ctx, n, "x", "item", "d", r.to, flow{}), nil)
		r.Advance(time.Minute)
		r.ran.want(t, "d")
		wantFlow(t, n, "x", jobs.Failed, "in the queue itme") // The retry has kept the value that nothing receives.
		if letters := deadLetters(t, n); len(letters) != 1 {
			t.Errorf("got the dead letters %v, want only that of the latest failure", letters)
		}

		wantError(t, jobs.Delete(ctx, n, "x"), nil)
		wantError(t, jobs.PushOrStart(ctx, n, "x", "item", "e", r.to, flow{}), nil)
		r.Advance(time.Minute)
		wantFlow(t, n, "x", jobs.Done, "")
	})
}

func TestSkippedValueStaysInTheTimeline(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
			if _, err := jobs.AwaitAny(ctx, "next", day, jobs.OnPush("item", new(string))); err != nil || m.ID == "ends" {
				return err
			}
			return jobs.Continue(ctx, m.Body)
		})
		for _, id := range []string{"continues", "ends"} {
			for _, item := range []any{1, "a", "b"} {
				wantError(t, jobs.PushOrStart(t.Context(), n, id, "item", item, cluster.Any(), flow{}), nil)
				r.Advance(time.Minute)
			}
			wantInTimeline(t, n, id, "dropped item a value was skipped")
		}
	})
}

func TestChildIDIsUsedAgainAfterContinue(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		n := r.join(func(ctx context.Context, n *cluster.Node, m *cluster.Msg[flow]) error {
			if strings.HasSuffix(m.ID, "/child") {
				return jobs.Sleep(ctx, "nap", time.Minute)
			}
			child, round := m.ID+"/child", m.Body.Data+"i"
			if m.ID == "awaits first" && round == "ii" {
				if err := jobs.AwaitJobs(ctx, child); err != nil {
					return err
				}
			}
			if err := jobs.Start(ctx, n, child, cluster.Any(), flow{round}); err != nil {
				return err
			}
			if m.ID == "awaits" {
				if err := jobs.AwaitJobs(ctx, child); err != nil {
					return err
				}
				result, err := jobs.Result[string](ctx, n, child)
				if r.ran.add(result); round == "iii" {
					return err
				}
			}
			return jobs.Continue(ctx, flow{round})
		})
		startFlows(t, n, cluster.Any(), "awaits", "awaits first", "hurries")
		r.Advance(time.Hour)
		r.ran.want(t, "i", "ii", "iii")
		wantFlow(t, n, "awaits first", jobs.Failed, "already awaited")
		wantFlow(t, n, "hurries", jobs.Failed, "unfinished child")
	})
}

// The sender stores its value, and the job ends before the value is counted.
func TestUniqueKeepsAValueWhosePushMissedTheJob(t *testing.T) {
	for _, items := range [][]string{{"a", "b"}, {"b", "a"}} {
		natstest.Bubble(t, func(t *testing.T) {
			r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
			ctx, n, web := t.Context(), r.join(r.takeOneItem), r.Node("web", nil)
			start(t, web, "x", flow{}, cluster.After(time.Hour))
			r.KillAtWrite("web", 3)
			wantError(t, jobs.Push(ctx, web, "x", "item", "a", cluster.Unique("a")), cluster.ErrUnknown)
			r.Advance(2 * time.Hour)
			for _, item := range slices.Concat(items, items) {
				wantError(t, jobs.PushOrStart(ctx, n, "x", "item", item, r.to, flow{}, cluster.Unique(item)), nil)
				r.Advance(time.Minute)
			}
			r.ran.want(t, items...)
		})
	}
}
