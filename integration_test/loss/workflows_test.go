//go:build long

package loss_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// Every job returns its own ID. The worker of the release knows rows and echo.
type (
	approval struct{} // gets the ID from a signal
	family   struct{} // does the same, sleeps, and passes the ID through its children
	echo     struct{ Value string }
	rows     struct {
		Steps int
		Flaky bool
	}
)

func (approval) Kind() string { return "approval" }
func (family) Kind() string   { return "family" }
func (echo) Kind() string     { return "echo" }
func (rows) Kind() string     { return "rows" }

// worker has the handlers of the workflows.
type worker struct {
	nodeSpec
	node *cluster.Node
}

func handleWorkflows(n *cluster.Node, s nodeSpec) {
	w := worker{s, n}
	retry := cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Min: 20 * time.Millisecond, Max: 200 * time.Millisecond})
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[approval]) (string, error) { return w.awaitID(ctx, m.ID) }, retry)
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[echo]) (string, error) { return m.Body.Value, nil }, retry)
	jobs.Handle(n, w.handleFamily, retry)
	jobs.Handle(n, w.handleRows, retry)
}

func (w worker) awaitID(ctx context.Context, job string) (string, error) {
	if _, err := w.runStep(ctx, job, "before", doNothing); err != nil {
		return "", err
	}
	_ = w.node.Conn().Publish("running."+job, nil)
	value, err := jobs.AwaitSignal[string](ctx, "go", 24*time.Hour) // A missed signal outlasts the test.
	if err != nil {
		return "", err
	}
	_, err = w.runStep(ctx, job, "after", doNothing)
	return value, err
}

func (w worker) handleFamily(ctx context.Context, m *cluster.Msg[family]) (string, error) {
	value, err := w.awaitID(ctx, m.ID)
	if err != nil {
		return "", err
	}
	if err := jobs.Sleep(ctx, "pause", 100*time.Millisecond); err != nil {
		return "", err
	}
	children := []string{m.ID + "/0", m.ID + "/1", m.ID + "/2"}
	_, err = w.runStep(ctx, m.ID, "start", func(ctx context.Context) (err error) {
		for _, id := range children {
			err = errors.Join(err, jobs.Start(ctx, w.node, id, cluster.Any(), echo{value}))
		}
		return err
	})
	if err != nil {
		return "", err
	}
	if err := jobs.AwaitJobs(ctx, children...); err != nil {
		return "", err
	}
	return jobs.Result[string](ctx, w.node, children[0])
}

func (w worker) handleRows(ctx context.Context, m *cluster.Msg[rows]) (string, error) {
	for i := range m.Body.Steps {
		if _, err := w.runStep(ctx, m.ID, fmt.Sprint(i), doNothing); err != nil {
			return "", err
		}
	}
	return m.ID, nil
}

// startWorkflows races signals against the jobs that wait for them. No signal may be missed.
func startWorkflows(ctx context.Context, w *world, active func() bool) (verify func()) {
	n := w.newClient("approver", 1, (*cluster.Node).Observe)
	count := 0
	w.clients.Go(func() {
		for i := 0; active(); i++ {
			count++
			w.clients.Go(func() { startAndSignal(ctx, w.t, n, i) })
			time.Sleep(time.Second / 30) // This paces the load.
		}
	})
	return func() {
		for i := range count {
			id := strconv.Itoa(i)
			got, err := jobs.Result[string](ctx, n, id)
			if j, _ := jobs.Get(w.t.Context(), n, id); got != id && string(j.Result) != strconv.Quote(id) {
				natstest.Violationf(w.t, "job %s returned %q (%v): %+v", id, got, err, j)
			}
		}
		w.logf("workflows: %d", count)
	}
}

// startAndSignal starts job i, and signals it at about the time when it begins to wait. It retries both after errors.
func startAndSignal(ctx context.Context, t *testing.T, n *cluster.Node, i int) {
	id, to, m := strconv.Itoa(i), cluster.Target(cluster.Any()), cluster.Message(approval{})
	switch {
	case i%30 == 0:
		m = rows{Steps: 60, Flaky: true}
	case i%10 == 0:
		m = family{}
	case i%10 == 1:
		to = cluster.Key(strconv.Itoa(i % 7))
	}
	running := make(chan *nats.Msg, 8)
	if sub, err := n.Conn().ChanSubscribe("running."+id, running); err == nil {
		defer func() { _ = sub.Unsubscribe() }()
	}
	for jobs.Start(ctx, n, id, to, m) != nil && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond) // NATS is unavailable.
	}
	if _, needsNoSignal := m.(rows); needsNoSignal {
		return
	}
	select {
	case <-running:
		time.Sleep(rand.N(40 * time.Millisecond)) // This spreads the signals over both sides of the race.
	case <-time.After(3 * time.Second):
	}
	for ctx.Err() == nil {
		err := jobs.Signal(ctx, n, id, "go", id)
		if err == nil {
			return
		}
		if errors.Is(err, jobs.ErrNotFound) || errors.Is(err, jobs.ErrEnded) || errors.Is(err, cluster.ErrDuplicate) {
			natstest.Violationf(t, "job %s refused its signal: %v", id, err)
			return
		}
		time.Sleep(100 * time.Millisecond) // NATS is unavailable.
	}
}
