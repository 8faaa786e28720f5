package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// enterPhase is a handler that brings a job into the phase that its ID begins with.
func enterPhase(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
	phase, _, _ := strings.Cut(id, "/")
	if strings.HasPrefix(phase, "undo") {
		jobs.Undo(ctx, "refund", func(context.Context) error {
			return map[string]error{"undoing": errDeclined, "undo_failed": cluster.Permanent(errDeclined)}[phase]
		})
	}
	switch phase {
	case "queued", "done":
		return true, nil
	case "retrying":
		return false, errDeclined
	case "suspended", "canceled":
		return jobs.AwaitSignal[bool](ctx, "paid", day)
	case "running":
		<-ctx.Done()
		return false, ctx.Err()
	case "stopping":
		time.Sleep(20 * time.Second) // It ignores the cancellation.
		return true, nil
	case "failed":
		return false, cluster.Permanent(errDeclined)
	}
	return false, &cluster.HandlerError{Code: http.StatusConflict, Message: "no"}
}

// applyAction returns ErrNotQueued for an action on a message that does not exist.
func applyAction(ctx context.Context, n *cluster.Node, id, action string) error {
	switch action {
	case "signal":
		return jobs.Signal(ctx, n, id, "paid", true)
	case "retry":
		return jobs.Retry(ctx, n, id)
	case "skip-undo":
		return jobs.SkipUndo(ctx, n, id, "refund")
	case "cancel":
		return jobs.Cancel(ctx, n, id)
	case "delete":
		return jobs.Delete(ctx, n, id)
	case "replay":
		for l, err := range n.DeadLetters().Find(ctx, cluster.DeadFilter{Kind: "flow"}) {
			if err != nil || l.ID == id {
				return errors.Join(err, n.DeadLetters().Replay(ctx, l.Seq))
			}
		}
		return cluster.ErrNotQueued
	}
	q := n.Queued()
	change := map[string]func(context.Context, string) error{"drop": q.Drop, "set-aside": q.DeadLetter, "run-now": q.RunNow}[action]
	for m, err := range q.Find(ctx, cluster.QueuedFilter{Kind: "flow", ID: id}) {
		return errors.Join(err, change(ctx, m.Ref))
	}
	return cluster.ErrNotQueued
}

// A cell has the status after the action. "no" is a refusal, "=" a repetition, and "-" means that there is no such message.
const actionTable = `
	phase       signal   retry    skip-undo cancel   delete drop     set-aside run-now  replay
	queued      delayed  done     no        canceled no     canceled failed    done     -
	retrying    retrying retrying no        canceled no     canceled failed    retrying -
	suspended   done     no       no        canceled no     -        -         -        -
	running     running  no       no        canceled no     -        -         -        -
	undoing     no       undoing  failed    no       no     no       failed    undoing  -
	stopping    no       no       no        =        gone   -        -         -        -
	done        no       no       no        no       gone   -        -         -        -
	failed      failed   failed   no        no       gone   -        -         -        failed
	undo_failed no       failed   failed    no       gone   -        -         -        failed
	rejected    no       no       no        no       gone   -        -         -        -
	undone      no       no       no        no       gone   -        -         -        -
	canceled    no       no       no        =        gone   -        -         -        -`

func TestEveryActionInEveryPhase(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(enterPhase, cluster.Concurrency(50), cluster.Retry(cluster.RetryPolicy{Min: time.Hour})))
		rows := strings.Split(strings.TrimSpace(actionTable), "\n")
		actions := strings.Fields(rows[0])[1:]
		for _, row := range rows[1:] {
			cells := strings.Fields(row)
			for i, action := range actions {
				checkAction(t, n, cells[0], action, cells[i+1])
			}
		}
		for _, action := range actions[:5] {
			wantError(t, applyAction(t.Context(), n, "none", action), jobs.ErrNotFound)
		}
		time.Sleep(20 * time.Second) // The canceled handlers return.
	})
}

func checkAction(t *testing.T, n *cluster.Node, phase, action, want string) {
	const settle = time.Second
	ctx, id := t.Context(), phase+"/"+action
	if phase == "queued" {
		start(t, n, id, flow{}, cluster.After(day))
	} else {
		start(t, n, id, flow{})
	}
	time.Sleep(settle) // The job reaches its phase in fake time.
	if phase == "stopping" || phase == "canceled" {
		wantError(t, jobs.Cancel(ctx, n, id), nil)
		time.Sleep(settle) // The handler notices.
	}
	before, timeline := get(t, n, id), describeTimeline(t, n, id)
	refusal := applyAction(ctx, n, id, action)
	time.Sleep(settle) // The action takes effect.
	after, err := jobs.Get(ctx, n, id)
	got, isChanged := after.Status, err != nil || describeTimeline(t, n, id) != timeline
	switch {
	case errors.Is(err, jobs.ErrNotFound):
		got = "gone"
	case errors.Is(refusal, cluster.ErrNotQueued):
		got = "-"
	case cluster.HTTPStatus(refusal) == http.StatusConflict:
		got = "no"
		checkRefusal(t, before, refusal)
	case !isChanged:
		got = "="
	}
	if got != want || refusal != nil && isChanged {
		t.Errorf("%s: %s (%v), want %s", id, got, refusal, want)
	}
	// A failed job keeps a signal for its retry, which is not worth suggesting.
	isListed := !slices.Contains([]string{"drop", "set-aside", "run-now", "replay"}, action) && id != "failed/signal"
	if slices.Contains(before.Actions, action) != (isChanged && isListed) {
		t.Errorf("%s: the result is %s, but the job offers %q", id, got, before.Actions)
	}
}

// checkRefusal checks that an error names the actions that work, and no others.
func checkRefusal(t *testing.T, j jobs.Job, refusal error) {
	reason, advice, _ := strings.Cut(refusal.Error(), "; you can ")
	for _, action := range []string{"retry", "skip-undo", "cancel", "delete"} {
		if strings.Contains(advice, action) != slices.Contains(j.Actions, action) {
			t.Errorf("%s offers %q, but the error is: %v", j.ID, j.Actions, refusal)
		}
	}
	if strings.Contains(reason, "finished") && !j.State.Ended() {
		t.Errorf("%s is %s, but the error is: %v", j.ID, j.Status, refusal)
	}
}

func TestSkipUndoRunsTheOtherUndos(t *testing.T) {
	natstest.Heavy(t)
	fails := func(context.Context) error { return errDeclined }
	for name, c := range map[string]struct {
		refund  func(context.Context) error // nil if a deployment has removed it
		to      cluster.Target
		steps   int
		failing string
	}{
		"in a backoff":  {fails, cluster.Any(), 0, "refund"},
		"with a key":    {fails, cluster.Key("k"), 0, "refund"},
		"with pages":    {fails, cluster.Any(), 40, "refund"},
		"a dead letter": {func(context.Context) error { return cluster.Permanent(errDeclined) }, cluster.Any(), 0, "refund"},
		"panics":        {func(context.Context) error { panic("oops") }, cluster.Any(), 0, "refund"},
		"hangs":         {func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, cluster.Any(), 0, ""},
		"removed":       {nil, cluster.Any(), 0, "refund"},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				begin := time.Now()
				ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
					err := book(ctx, &ran, "a")
					for i := range c.steps {
						err = errors.Join(err, jobs.Do(ctx, fmt.Sprintf("%300d", i), func(context.Context) error { return nil }))
					}
					if c.refund != nil || time.Since(begin) < 3*time.Second {
						jobs.Undo(ctx, "refund", func(ctx context.Context) error { return c.refund(ctx) })
					}
					return false, errors.Join(err, book(ctx, &ran, "b"), jobs.Sleep(ctx, "nap", day))
				}, cluster.Retry(cluster.RetryPolicy{Min: time.Hour})))
				startFlows(t, n, c.to, "x")
				time.Sleep(3 * time.Second)
				wantError(t, jobs.Cancel(ctx, n, "x"), nil)
				time.Sleep(3 * time.Second)
				if d, err := jobs.Inspect(ctx, n, "x"); err != nil || d.FailingUndo != c.failing {
					t.Errorf("the failing undo is %q: %v", d.FailingUndo, err)
				}
				if dropped, err := n.Queued().DropAll(ctx, cluster.QueuedFilter{Kind: "flow"}); dropped != 0 || err != nil {
					t.Errorf("DropAll returns %d, %v", dropped, err)
				}
				if err := jobs.SkipUndo(ctx, n, "x", "typo"); !strings.Contains(fmt.Sprint(err), "refund]") {
					t.Errorf("a wrong name returns %v", err)
				}
				wantError(t, jobs.SkipUndo(ctx, n, "x", "refund"), nil)
				time.Sleep(3 * time.Second)
				wantError(t, jobs.SkipUndo(ctx, n, "x", "refund"), nil)
				ran.want(t, "a", "b", "undo b", "undo a")
				wantInTimeline(t, n, "x", "skipped refund")
				if j := get(t, n, "x"); j.State != jobs.Canceled || len(deadLetters(t, n)) > 0 {
					t.Errorf("the job has a dead letter, or is %+v", j)
				}
			})
		})
	}
}

func TestJobWithoutItsDeadLetterCanOnlyBeDeleted(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(enterPhase))
		start(t, n, "undo_failed", flow{})
		time.Sleep(3 * time.Second)
		// Drop refuses this dead letter, but that of an earlier release did not.
		_, err := write.Delete(ctx, n.Conn(), wire.Cluster(n.Cluster()).Stream(wire.Dead), deadLetters(t, n)[0].Seq)
		wantError(t, err, nil)
		d, err := jobs.Inspect(ctx, n, "undo_failed")
		if err != nil || !slices.Equal(d.Actions, []string{"delete"}) {
			t.Fatalf("the job offers %q: %v", d.Actions, err)
		}
		checkRefusal(t, d.Job, jobs.SkipUndo(ctx, n, d.ID, "refund"))
		checkRefusal(t, d.Job, jobs.Retry(ctx, n, d.ID))
		if err := jobs.Cancel(ctx, n, d.ID); !strings.HasSuffix(fmt.Sprint(err), "was dropped, you can only delete it") {
			t.Errorf("Cancel returns %v", err)
		}
		wantError(t, jobs.Delete(ctx, n, d.ID), nil)
	})
}

func TestFiltersAsPeopleTypeThem(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(enterPhase, cluster.Retry(cluster.RetryPolicy{Min: time.Hour})))
		startFlows(t, n, cluster.Any(), "retrying", "suspended", "undoing", "failed", "canceled")
		time.Sleep(time.Second)
		wantError(t, jobs.Cancel(ctx, n, "canceled"), nil)
		for want, filters := range map[string][]jobs.Filter{
			"failed":    {{State: "FAILED"}, {Status: " Failed ", Kind: "flow "}},
			"canceled":  {{State: "cancelled"}}, //nolint:misspell // This is the British spelling.
			"retrying":  {{State: "retrying"}, {State: jobs.Waiting, Status: "retrying"}},
			"undoing":   {{Status: "undoing"}},
			"suspended": {{Status: "awaiting"}, {WaitsFor: "paid"}, {WaitsFor: " Signal  paid "}, {WaitsFor: "signal"}},
			"":          {{WaitsFor: "sleep paid"}, {WaitsFor: " "}, {State: jobs.Failed, Status: "undoing"}},
		} {
			for _, f := range filters {
				page, err := jobs.List(ctx, n, f)
				var got strings.Builder
				for _, j := range page.Jobs {
					got.WriteString(j.ID)
				}
				if got.String() != want || err != nil {
					t.Errorf("%+v finds %q, %v", f, &got, err)
				}
			}
		}
		if _, err := jobs.List(ctx, n, jobs.Filter{Status: " "}); cluster.HTTPStatus(err) != http.StatusBadRequest {
			t.Errorf("a blank status returns %v", err)
		}
		counts, err := jobs.Count(ctx, n, jobs.Filter{Status: "waiting"})
		if got := fmt.Sprint(counts.States, counts.Statuses); got != "map[waiting:3] map[awaiting:1 retrying:1 undoing:1]" {
			t.Errorf("the counts are %s, %v", got, err)
		}
	})
}
