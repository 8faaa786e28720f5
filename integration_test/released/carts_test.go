//go:build long

package released_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// cart is the job of testdata/carts.
type cart struct{ Items string }

func (cart) Kind() string { return "cart" }

type keptCart struct{ cart }

func (keptCart) KeepInput() {}

// fillCart continues after each value, until it gets a signal. The job "waiter" awaits two others instead.
func fillCart(ctx context.Context, m *cluster.Msg[cart]) (string, error) {
	if m.ID == "waiter" {
		return "awaited", jobs.AwaitJobs(ctx, "plain", "slow")
	}
	var item string
	i, err := jobs.AwaitAny(ctx, "next", time.Hour, jobs.OnPush("item", &item), jobs.OnSignal("close", &item))
	if err != nil || i == 1 {
		return m.Body.Items + item, err
	}
	return "", jobs.Continue(ctx, cart{m.Body.Items + item})
}

func TestLongLivedJobsBesideTheFourthRelease(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old, err := fourth.build("testdata/carts")
	check(err)
	url := natstest.Start(t).URL()
	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: "new"})
	check(err)
	t.Cleanup(func() { _ = n.Close() })
	jobs.Handle(n, fillCart)
	check(n.Join(bounded(t)))
	client := start(t, old, spec{ID: "client", URL: url})
	client.await(t, "joined")
	wantResult := func(id, want string) {
		t.Helper()
		client.do(t, "result", id)
		if got := client.await(t, "did"); got != want {
			t.Errorf("%s has returned %q, want %q", id, got, want)
		}
	}
	startCart := func(item string) {
		t.Helper()
		check(jobs.PushOrStart(bounded(t), n, "x", "item", item, cluster.Any(), cart{}))
		for ctx := bounded(t); ; time.Sleep(10 * time.Millisecond) { // No event says that a job is suspended.
			j, err := jobs.Get(ctx, n, "x")
			if check(err); j.Continuations == 1 && j.WaitsFor != "" {
				return
			}
		}
	}

	// An old client keeps the new input when it rewrites the record, and can cancel the job.
	startCart("a")
	client.run(t, "push", "x", "b")
	client.run(t, "signal", "x", "c")
	wantResult("x", "abc")
	startCart("canceled")
	client.run(t, "cancel", "x")
	startCart("d")

	// An old worker refuses the job instead of running it with its first input.
	check(n.Pause("cart"))
	worker := start(t, old, spec{ID: "worker", URL: url})
	worker.await(t, "joined")
	client.run(t, "signal", "x", "e")
	if _, err := jobs.Result[string](bounded(t), n, "x"); err == nil || !strings.Contains(err.Error(), "steps are missing") {
		t.Fatalf("on an old worker, the job has ended with %v", err)
	}

	// It does not store that it has received a signal, which must not look like a loss.
	check(jobs.Start(bounded(t), n, "plain", cluster.Any(), cart{}))
	check(jobs.Signal(bounded(t), n, "plain", "close", "f"))
	wantResult("plain", "f")
	d, err := jobs.Inspect(bounded(t), n, "plain")
	if check(err); slices.ContainsFunc(d.Timeline, func(e jobs.Event) bool { return e.Type == jobs.EventDropped }) {
		t.Errorf("the timeline is %v", d.Timeline)
	}

	// It runs the replacement of a job that an old client has canceled, beside a large input.
	large := keptCart{cart{strings.Repeat("x", 50_000)}}
	check(jobs.Start(bounded(t), n, "again", cluster.Any(), cart{}, cluster.After(time.Hour)))
	client.run(t, "cancel", "again")
	check(jobs.Start(bounded(t), n, "again", cluster.Any(), large, jobs.ReplaceFailed()))
	client.run(t, "push", "again", "ignored")
	if input, err := jobs.Input[keptCart](bounded(t), n, "again"); input != large {
		t.Errorf("an old node has lost the input of an unfinished job: %v", err)
	}
	client.run(t, "signal", "again", "g")
	wantResult("again", "g")

	// It runs a startup tick.
	check(n.Schedule(bounded(t), "boot", "@yearly", cart{}, cluster.RunOnStart()))
	natstest.Eventually(t, "the old worker has run the tick", func() bool {
		page, err := jobs.List(bounded(t), n, jobs.Filter{})
		return err == nil && slices.ContainsFunc(page.Jobs, func(j jobs.Job) bool { return strings.HasPrefix(j.ID, "boot started") })
	})

	// It notices a cancellation that has a lease, and the lease ends without its help.
	check(jobs.Start(bounded(t), n, "slow", cluster.Any(), cart{}))
	worker.await(t, "began")
	check(jobs.Cancel(bounded(t), n, "slow"))
	if cause := worker.await(t, "stopped"); cause != jobs.ErrCanceled.Error() {
		t.Errorf("the handler has stopped because of %s", cause)
	}
	worker.kill()
	check(n.Resume("cart"))
	check(jobs.Start(bounded(t), n, "waiter", cluster.Any(), cart{}))
	check(jobs.Retry(bounded(t), n, "x"))
	wantResult("x", "de")
	wantResult("waiter", "awaited")
}
