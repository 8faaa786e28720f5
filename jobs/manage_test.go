package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}

func inspect(t *testing.T, n *cluster.Node, id string) jobs.Detail {
	t.Helper()
	d, err := jobs.Inspect(t.Context(), n, id)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestJobAndDeadLetterAgree(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleExports)
		ids := []string{"retried", "replayed", "dropped", "deleted"}
		letters := map[string]uint64{}
		for _, id := range ids {
			start(t, n, id, export{"fail"})
			_, _ = jobs.Result[string](ctx, n, id) // This returns before the dead letter is stored.
			letters[id] = inspect(t, n, id).DeadLetter
			if l, err := n.DeadLetters().Get(ctx, letters[id]); err != nil || l.ID != id {
				t.Fatalf("the dead letter of %s is %+v, %v", id, l, err)
			}
		}
		wantError(t, n.Pause("export"), nil)
		time.Sleep(time.Second)
		wantError(t, jobs.Retry(ctx, n, "retried"), nil)
		wantError(t, n.DeadLetters().Replay(ctx, letters["replayed"]), nil)
		wantError(t, n.DeadLetters().Drop(ctx, letters["dropped"]), nil)
		wantError(t, jobs.Delete(ctx, n, "deleted"), nil)

		wantListed(t, n, jobs.Filter{State: jobs.Waiting}, "replayed", "retried")
		wantListed(t, n, jobs.Filter{State: jobs.Failed}, "dropped")
		if left := deadLetters(t, n); len(left) != 0 || inspect(t, n, "dropped").DeadLetter != 0 {
			t.Errorf("%d dead letters are left", len(left))
		}
		wantError(t, jobs.Retry(ctx, n, "dropped"), jobs.ErrNotRetryable)
		wantError(t, jobs.Retry(ctx, n, "retried"), jobs.ErrNotRetryable)
		wantError(t, jobs.Delete(ctx, n, "retried"), jobs.ErrNotEnded)
		wantError(t, jobs.Retry(ctx, n, "deleted"), jobs.ErrNotFound)
		wantError(t, jobs.Delete(ctx, n, "deleted"), jobs.ErrNotFound)
	})
}

func TestRetrySkipsDelays(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[export]) (int, error) {
				if m.Body.Outcome == "backoff" && m.Attempt == 1 {
					return 0, errors.New("the disk is full")
				}
				return m.Attempt, nil
			}, cluster.Retry(cluster.RetryPolicy{Min: time.Hour}))
		})
		for i, to := range []cluster.Target{cluster.Any(), cluster.To("n"), cluster.Key("customer-17")} {
			delayed, backoff := fmt.Sprint("delayed-", i), fmt.Sprint("backoff-", i)
			wantError(t, jobs.Start(ctx, n, delayed, to, export{}, cluster.After(time.Hour)), nil)
			wantError(t, jobs.Start(ctx, n, backoff, to, export{"backoff"}), nil)
			time.Sleep(5 * time.Second)
			if inspect(t, n, delayed).Due.IsZero() {
				t.Errorf("%s has no due time", delayed)
			}
			wantError(t, jobs.Retry(ctx, n, backoff), nil)
			wantError(t, jobs.Retry(ctx, n, delayed), nil)
			time.Sleep(5 * time.Second)
			is(t, n, delayed, "done 1 1")
			is(t, n, backoff, "done 2 2")
			wantError(t, jobs.Retry(ctx, n, delayed), jobs.ErrNotRetryable)
		}
	})
}

func TestCancelUnblocksKey(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[export]) (int, error) {
				if m.ID == "head" {
					return 0, cluster.RetryAfter(time.Hour, errors.New("the disk is full"))
				}
				return 1, nil
			})
		})
		wantError(t, n.Send(ctx, cluster.Key("customer-17"), export{}, cluster.ID("head")), nil)
		wantError(t, jobs.Start(ctx, n, "next", cluster.Key("customer-17"), export{}), nil)
		time.Sleep(5 * time.Second)
		is(t, n, "next", "waiting 0")
		wantError(t, jobs.Cancel(ctx, n, "head"), nil)
		time.Sleep(time.Second)
		is(t, n, "next", "done 1 1")
	})
}

func TestDeletedIDs(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		var runs atomic.Int32
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[export]) (int32, error) { return runs.Add(1), nil })
		})
		for want := range 3 { // All starts are within the deduplication window.
			start(t, n, "again", export{})
			time.Sleep(2 * time.Second)
			is(t, n, "again", fmt.Sprint("done 1 ", want+1))
			wantError(t, jobs.Delete(ctx, n, "again"), nil)
			is(t, n, "again", "not found 0")
			wantError(t, jobs.Start(ctx, n, "again", cluster.To("nobody"), export{}), cluster.ErrNotDelivered)
		}

		wantError(t, n.Pause("export"), nil)
		time.Sleep(time.Second)
		start(t, n, "queued", export{})
		start(t, n, "delayed", export{}, cluster.After(time.Hour))
		for _, id := range []string{"queued", "delayed"} {
			wantError(t, jobs.Cancel(ctx, n, id), nil)
			wantError(t, jobs.Delete(ctx, n, id), nil)
			wantError(t, jobs.Cancel(ctx, n, id), jobs.ErrNotFound)
			is(t, n, id, "not found 0")
		}
		wantError(t, n.Cancel(ctx, "delayed"), cluster.ErrNotDelayed)
		wantListed(t, n, jobs.Filter{})
		if err := jobs.Start(ctx, n, "queued", cluster.Any(), export{}); cluster.HTTPStatus(err) != http.StatusConflict {
			t.Errorf("starting a reserved ID returned %v", err)
		}
		wantError(t, n.Resume("export"), nil)
		time.Sleep(5 * time.Second)
		if runs.Load() != 3 {
			natstest.Violationf(t, "a canceled job ran after it was deleted")
		}
	})
}

func TestLongJobIsBoundedAndDeletedWhole(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[export]) (int, error) {
				for i := range 1000 {
					if _, err := jobs.Step(ctx, fmt.Sprint("row ", i), func(context.Context) (int, error) { return i, nil }); err != nil {
						return 0, err
					}
				}
				return 0, errors.New(strings.Repeat("long ", 1000))
			}, cluster.Retry(cluster.RetryPolicy{Retries: 11, Min: time.Second, Max: time.Second}))
		})
		start(t, n, "x", export{})
		_, _ = jobs.Result[int](ctx, n, "x")
		d := inspect(t, n, "x")
		if events := 1 + 1000 + 2*10 + 1; len(d.Timeline) != 1000 || d.Omitted != events-1000 {
			t.Fatalf("%d events, and %d omitted", len(d.Timeline), d.Omitted)
		}
		if e := d.Timeline[998]; e.Type != jobs.EventError || e.Attempt != 12 || len(e.Error) != 300 {
			t.Errorf("the last error is %+v", e)
		}
		wantError(t, jobs.Delete(ctx, n, "x"), nil)
		time.Sleep(5 * time.Second)
		js, _ := jetstream.New(n.Conn())
		bucket, err := js.Stream(ctx, wire.Cluster(n.Cluster()).Stream(wire.Jobs))
		if err != nil {
			t.Fatal(err)
		}
		info, err := bucket.Info(ctx, jetstream.WithSubjectFilter(">"))
		if err != nil {
			t.Fatal(err)
		}
		for subject := range info.State.Subjects {
			if strings.Contains(subject, wire.JobKey("x")+"-") {
				t.Errorf("the page %s is left", subject)
			}
		}
	})
}

func TestTimelineOfAWorkflow(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		var failed atomic.Bool
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			handleExports(n)
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[pay]) (bool, error) {
				_, err := jobs.Step(ctx, "start", func(ctx context.Context) (int, error) {
					return 0, jobs.Start(ctx, n, "child", cluster.Any(), export{})
				})
				if err != nil {
					return false, err
				}
				if !failed.Swap(true) {
					return false, errors.New("no bank")
				}
				if err := jobs.Sleep(ctx, "cool off", 2*time.Second); err != nil {
					return false, err
				}
				return jobs.AwaitSignal[bool](ctx, "approval", time.Hour)
			})
		})
		wantTimeline := func(want string) {
			t.Helper()
			var got []string
			for _, e := range inspect(t, n, "x").Timeline {
				got = append(got, strings.TrimSpace(fmt.Sprint(e.Type, " ", e.Name, e.Node, e.Error)))
			}
			if got := strings.Join(got, ", "); got != want {
				t.Errorf("the timeline is\n%s, want\n%s", got, want)
			}
		}
		start(t, n, "x", pay{})
		time.Sleep(10 * time.Second)
		const waiting = "created, attempt n, child child, step start, error no bank, attempt n, sleep cool off, wait signal approval"
		wantTimeline(waiting)
		if parent := inspect(t, n, "child").Parent; parent != "x" {
			t.Errorf("the parent is %q", parent)
		}
		wantError(t, jobs.Retry(ctx, n, "x"), jobs.ErrNotRetryable)
		wantError(t, jobs.Delete(ctx, n, "child"), jobs.ErrNotEnded)
		wantError(t, jobs.Signal(ctx, n, "x", "approval", true), nil)
		time.Sleep(2 * time.Second)
		wantTimeline(waiting + ", signal approval, done")
		wantError(t, jobs.Delete(ctx, n, "child"), nil)
	})
}

func TestObserverManagesJobsWithGeneratedPermissions(t *testing.T) {
	t.Parallel()
	ctx, cfg := t.Context(), cluster.Config{Cluster: "shop", NoProvision: true}
	grants, err := cluster.Permissions(cfg)
	if err != nil {
		t.Fatal(err)
	}
	srv := natstest.Start(t, natstest.ConfigText(fmt.Sprintf(
		"authorization { users: [\n{user: worker, password: pw}\n{user: observer, password: pw, %s}\n] }", grants)))
	connect := func(user string, cfg cluster.Config) *cluster.Node {
		n, err := cluster.New(natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw")), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		return n
	}
	worker, n := connect("worker", cluster.Config{Cluster: "shop"}), connect("observer", cfg)
	handleExports(worker)
	if err := errors.Join(worker.Join(ctx), n.Observe(ctx)); err != nil {
		t.Fatal(err)
	}
	start(t, worker, "x", export{"fail"}, cluster.After(time.Hour))
	for range 2 { // The first retry skips the delay, and the second replays the dead letter.
		if err := jobs.Retry(ctx, n, "x"); err != nil {
			t.Fatal(err)
		}
		_, _ = jobs.Result[string](ctx, n, "x")
	}
	if d := inspect(t, n, "x"); d.DeadLetter == 0 || len(d.Timeline) != 6 {
		t.Errorf("got %+v", d)
	}
	for i := range wire.JobIndexSpan { // One of these writes publishes a segment of the index.
		start(t, n, fmt.Sprint(i), export{}, cluster.After(time.Hour))
	}
	wantListed(t, n, jobs.Filter{State: jobs.Failed}, "x")
	wantError(t, jobs.Delete(ctx, n, "x"), nil)
	wantCanceled(t, n, jobs.Filter{Kind: "export"}, wire.JobIndexSpan)
	if queued, err := n.Queued().Count(ctx, cluster.QueuedFilter{Kind: "export"}); queued != 0 || err != nil {
		t.Errorf("%d messages of canceled jobs are queued (%v), want none", queued, err)
	}
	wantError(t, n.Conn().LastError(), nil)
}
