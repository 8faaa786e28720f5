package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestInspectShowsWhatWentInAndCameOut(t *testing.T) {
	type approval struct {
		By string `json:"by"`
	}
	handle := func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
		jobs.Undo(ctx, "refund", func(context.Context) error { return nil })
		_, err := jobs.Step(ctx, "charge", func(context.Context) (int, error) {
			time.Sleep(time.Second) // The time is fake.
			return 17, nil
		})
		_, err2 := jobs.Step(ctx, "large", func(context.Context) (string, error) { return strings.Repeat("é", 5000), nil })
		if err := errors.Join(err, err2); err != nil {
			return false, err
		}
		if _, err := jobs.AwaitSignal[approval](ctx, "approval", day); err != nil {
			return false, err
		}
		_, err = jobs.AwaitAny(ctx, "first", day, jobs.OnPush("item", nil))
		if err == nil {
			_, err = jobs.AwaitAny(ctx, "second", day, jobs.OnSignal("count", new(int)))
		}
		return true, err
	}
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(handle))
		want := func(text string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			d, err := jobs.Inspect(ctx, n, "x")
			wantError(t, err, nil)
			var got strings.Builder
			fmt.Fprint(&got, d.Input != "", d.Undos, d.Shapes)
			for _, e := range d.Timeline {
				if len(e.Value) > 4096 {
					e.Value = e.Value[len(e.Value)-5:]
				}
				if e.Value != "" {
					fmt.Fprintf(&got, " %s=%s", e.Name, e.Value)
				}
				if !e.Began.IsZero() {
					fmt.Fprintf(&got, " in %v", e.Time.Sub(e.Began))
				}
			}
			if got.String() != text {
				t.Errorf("got  %s\nwant %s", &got, text)
			}
		}
		startFlows(t, n, cluster.Any(), "x")
		want(`true [refund] map[approval:{"by":""}] charge=17 in 1s large=é…`)
		for waitsFor, count := range map[string]int{"signal": 1, "signal approval": 1, "signal app": 0, "sleep": 0, "queue": 0} {
			if page, err := jobs.List(ctx, n, jobs.Filter{WaitsFor: waitsFor}); err != nil || len(page.Jobs) != count {
				t.Errorf("%d jobs wait for %q, want %d (%v)", len(page.Jobs), waitsFor, count, err)
			}
		}
		wantError(t, errors.Join(jobs.Signal(ctx, n, "x", "approval", approval{"a"}), jobs.Push(ctx, n, "x", "item", 3)), nil)
		want(`true [refund] map[count:0] charge=17 in 1s large=é… approval={"by":"a"} push item=3`)
		wantError(t, jobs.Signal(ctx, n, "x", "count", 2), nil)
		want(`true [] map[] charge=17 in 1s approval={"by":"a"} count=2`)
	})
}
