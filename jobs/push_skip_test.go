package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// receiveItems returns a handler that receives strings until "end", and any value once isUpdated is set.
func (r *route) receiveItems(isUpdated *atomic.Bool) func(context.Context, *cluster.Node, *cluster.Msg[flow]) error {
	return func(ctx context.Context, _ *cluster.Node, m *cluster.Msg[flow]) error {
		var text string
		var value any
		var target any = &text
		if isUpdated.Load() {
			target = &value
		}
		if _, err := jobs.AwaitAny(ctx, "next", day, jobs.OnPush("item", target)); err != nil {
			return err
		}

		if value != nil {
			text = fmt.Sprint(value)
		}
		r.ran.add(text)
		if text == "end" {
			return nil
		}
		return jobs.Continue(ctx, m.Body)
	}
}

func TestUndecodableValueWaitsForANewerHandler(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t), to: cluster.Any()}
		var isUpdated atomic.Bool
		n := r.join(r.receiveItems(&isUpdated))
		for _, item := range []any{1, "a"} {
			wantError(t, jobs.PushOrStart(t.Context(), n, "x", "item", item, r.to, flow{}), nil)
		}
		r.Settle()
		wantFlow(t, n, "x", jobs.Waiting, "a value in the queue item cannot be decoded")

		isUpdated.Store(true)
		r.Advance(time.Minute)
		r.ran.want(t, "1", "a")
	})
}

func TestUndecodableValueBecomesADeadLetter(t *testing.T) {
	natstest.Heavy(t)
	onEveryTarget(t, func(t *testing.T, r *route) {
		var isUpdated atomic.Bool
		ctx, n := t.Context(), r.join(r.receiveItems(&isUpdated))
		for _, item := range []any{"a", 1, 2, "b"} {
			wantError(t, jobs.PushOrStart(ctx, n, "x", "item", item, r.to, flow{}), nil)
		}
		r.Advance(time.Minute)
		r.ran.want(t, "a", "b")

		letters := deadLetters(t, n)
		if len(letters) != 2 {
			t.Fatalf("got the dead letters %v, want one for each number", letters)
		}
		for i, l := range letters {
			isExplained := strings.Contains(l.Reason, "cannot be decoded") && l.Attempts == 2
			if !isExplained || l.Kind != "flow" || !strings.HasPrefix(l.ID, "x/") || string(l.Message.Data) != fmt.Sprint(i+1) {
				t.Errorf("got %+v, want the value %d of job x after two attempts", l, i+1)
			}
		}
		wantListed(t, n, jobs.Filter{}, "x")

		isUpdated.Store(true)
		wantError(t, n.DeadLetters().Replay(ctx, letters[0].Seq), nil)
		r.Settle()
		wantError(t, jobs.Push(ctx, n, "x", "item", "end"), nil)
		r.Settle()
		r.ran.want(t, "a", "b", "1", "end")

		wantError(t, n.DeadLetters().Replay(ctx, letters[1].Seq), nil)
		r.Settle()
		if left := deadLetters(t, n); len(left) != 1 || string(left[0].Message.Data) != "2" {
			t.Errorf("got the dead letters %v, want the value that the finished job cannot receive", left)
		}
		wantFlow(t, n, "x", jobs.Done, "")
	})
}

func TestUndecodableValueDoesNotHoldUpAnEarlierCase(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := &route{Cluster: clustertest.New(t)}
		ctx, n := t.Context(), r.join(func(ctx context.Context, _ *cluster.Node, _ *cluster.Msg[flow]) error {
			_, err := jobs.AwaitAny(ctx, "next", day, jobs.OnPush("item", new(string)), jobs.OnSignal("stop", nil))
			return err
		})
		start(t, n, "x", flow{}, cluster.After(time.Second))
		wantError(t, errors.Join(jobs.Signal(ctx, n, "x", "stop", true), jobs.Push(ctx, n, "x", "item", 1)), nil)
		r.Advance(time.Second)
		wantFlow(t, n, "x", jobs.Done, "")
	})
}
