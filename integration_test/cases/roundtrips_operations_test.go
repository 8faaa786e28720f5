package cases_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

type (
	probe    struct{ Reports bool } // With Reports, the handler tells the test that it has started.
	event    probe
	query    struct{}
	workflow struct {
		Steps int
		Waits bool
	}
)

func (probe) Kind() string    { return "task" }
func (event) Kind() string    { return "event" }
func (query) Kind() string    { return "query" }
func (query) Returns(int)     {}
func (workflow) Kind() string { return "workflow" }

// pair is a client, and a worker on another connection.
type pair struct {
	site
	client  *cluster.Node
	store   *state.Store[int]
	reached chan struct{} // A handler has started, or a workflow has resumed.
}

func newPair(s site) *pair {
	p := &pair{site: s, client: s.newNode("client"), reached: make(chan struct{}, 1)}
	worker := s.newNode("worker")
	cluster.Handle(worker, func(_ context.Context, m *cluster.Msg[probe]) error { return p.report(m.Body.Reports) })
	cluster.Subscribe(worker, "group", func(_ context.Context, m *cluster.Msg[event]) error { return p.report(m.Body.Reports) })
	cluster.HandleCall(worker, func(context.Context, *cluster.Msg[query]) (int, error) { return 1, nil })
	jobs.Handle(worker, p.runWorkflow)
	s.check(worker.Join(s.ctx))
	s.check(p.client.Join(s.ctx))
	var err error
	p.store, err = state.Open[int](s.ctx, p.client, "counters")
	s.check(err)
	return p
}

func (p *pair) report(isWanted bool) error {
	if isWanted {
		p.reached <- struct{}{}
	}
	return nil
}

func (p *pair) runWorkflow(ctx context.Context, m *cluster.Msg[workflow]) (int, error) {
	for i := range m.Body.Steps {
		if _, err := jobs.Step(ctx, fmt.Sprint(i), func(context.Context) (int, error) { return i, nil }); err != nil {
			return 0, err
		}
	}
	if m.Body.Waits {
		if _, err := jobs.AwaitSignal[int](ctx, "go", time.Hour); err != nil {
			return 0, err
		}
	}
	return 1, p.report(m.Body.Waits)
}

// awaitHandler takes the result of the operation that leads to the handler.
func (p *pair) awaitHandler(err error) error {
	if err != nil {
		return err
	}
	select {
	case <-p.reached:
		return nil
	case <-p.ctx.Done():
		return errors.New("no handler has started")
	}
}

// pin checks the fastest of three runs, because an occasional one creates a stream or renews a cached measurement. prepare
// returns the operation.
func (p *pair) pin(name string, limit float64, prepare func() func() error) {
	p.Helper()
	var counts []float64
	for range 3 {
		operation := prepare()
		time.Sleep(10 * roundTrip) // The work that earlier operations have left comes to rest.
		counts = append(counts, p.count(operation))
	}
	p.expect(name, slices.Min(counts), limit)
}

// pinAll is pin for operations that need no preparation.
func (p *pair) pinAll(operations []operation) {
	p.Helper()
	for _, o := range operations {
		p.pin(o.name, o.limit, func() func() error { return o.run })
	}
}

type operation struct {
	name  string
	limit float64
	run   func() error
}

// runConcurrently calls f five times from each of 64 goroutines. So many writes can also renew the measurement of
// the free space in a stream.
func runConcurrently(f func() error) error {
	errs := make([]error, 64)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			for range 5 {
				errs[i] = errors.Join(errs[i], f())
			}
		})
	}
	callers.Wait()
	return errors.Join(errs...)
}

func TestRoundTripsOfMessages(t *testing.T) {
	runSite(t, func(s site) {
		p := newPair(s)
		ctx, n := s.ctx, p.client
		batch := slices.Repeat([]cluster.Message{probe{}}, 32)
		send := func() error { return n.Send(ctx, cluster.Any(), probe{}) }
		deliver := func(to cluster.Target) func() error {
			return func() error { return p.awaitHandler(n.Send(ctx, to, probe{Reports: true})) }
		}
		p.pinAll([]operation{
			{"Send", 1, send},
			{"Send with Unique", 1, func() error { return n.Send(ctx, cluster.Any(), probe{}, cluster.Unique(rand.Text())) }},
			{"Send with After", 2, func() error { return n.Send(ctx, cluster.Any(), probe{}, cluster.After(time.Hour)) }},
			{"Publish", 1, func() error { return n.Publish(ctx, event{}) }},
			{"from Send to the handler", 1, deliver(cluster.Any())},
			{"the same for a node", 1, deliver(cluster.To("worker"))},
			{"the same for a key", 3, deliver(cluster.Key("k"))},
			{"from Publish to the handler", 1, func() error { return p.awaitHandler(n.Publish(ctx, event{Reports: true})) }},
			{"Call", 2, func() error { return errorOf(cluster.Call(ctx, n, cluster.Any(), query{})) }},
			{"5 sends from each of 64 goroutines", 6, func() error { return runConcurrently(send) }},
			{"SendBatch", 1, func() error { return n.SendBatch(ctx, cluster.Any(), batch) }},
			{"SendBatch to a key, with an ID", 1, func() error { return n.SendBatch(ctx, cluster.Key("k"), batch, cluster.ID(rand.Text())) }},
		})
	})
}

// Each limit includes one round trip for the size of LATER and the server's time, which a send without an ID takes too.
func TestRoundTripsOfDelayedMessages(t *testing.T) {
	runSite(t, func(s site) {
		p := newPair(s)
		ctx, n, later := s.ctx, p.client, cluster.After(time.Hour)
		send := func(id string) error { return n.Send(ctx, cluster.Any(), probe{}, cluster.ID(id), later) }
		sendBatch := func(id string) error {
			return n.SendBatch(ctx, cluster.Any(), slices.Repeat([]cluster.Message{probe{}}, 32), cluster.ID(id), later)
		}
		s.check(errors.Join(send("pending"), sendBatch("pending")))
		p.pinAll([]operation{
			{"Send with a new ID", 2, func() error { return send(rand.Text()) }},
			{"Send that replaces", 5, func() error { return send("pending") }},
			{"SendBatch with new IDs", 2, func() error { return sendBatch(rand.Text()) }},
			{"SendBatch that replaces", 5, func() error { return sendBatch("pending") }},
		})
		p.pin("Cancel", 5, func() func() error {
			s.check(send("canceled"))
			return func() error { return n.Cancel(ctx, "canceled") }
		})
	})
}

func TestRoundTripsOfJobs(t *testing.T) {
	runSite(t, func(s site) {
		p := newPair(s)
		ctx, n := s.ctx, p.client
		start := func() error { return jobs.Start(ctx, n, rand.Text(), cluster.Any(), workflow{}) }
		run := func(id string, w workflow) error {
			s.check(jobs.Start(ctx, n, id, cluster.Any(), w))
			return errorOf(jobs.Result[int](ctx, n, id))
		}
		s.check(run("done", workflow{}))
		p.pinAll([]operation{
			{"Start", 2, start},
			{"Get", 1, func() error { return errorOf(jobs.Get(ctx, n, "done")) }},
			{"Get of a missing job", 2, func() error { return outcome.Ignore(errorOf(jobs.Get(ctx, n, "missing")), jobs.ErrNotFound) }},
			{"from Start to Result", 4, func() error { return run(rand.Text(), workflow{}) }},
			{"the same with 5 steps", 9, func() error { return run(rand.Text(), workflow{Steps: 5}) }},
			{"5 starts from each of 64 goroutines", 12, func() error { return runConcurrently(start) }},
		})
		p.pin("from Signal until the wait returns", 6, func() func() error {
			id := rand.Text()
			s.check(jobs.Start(ctx, n, id, cluster.Any(), workflow{Waits: true}))
			return func() error { return p.awaitHandler(jobs.Signal(ctx, n, id, "go", 1)) }
		})
	})
}

func TestRoundTripsOfStateAndLocks(t *testing.T) {
	runSite(t, func(s site) {
		p := newPair(s)
		increment := func(v *int) error {
			*v++
			return nil
		}
		hold := func(context.Context, cluster.Term) error { return nil }
		p.pinAll([]operation{
			{"Update", 2, func() error { return errorOf(p.store.Update(s.ctx, "k", increment)) }},
			{"Get", 1, func() error { return errorOf(p.store.Get(s.ctx, "k")) }},
			{"Get of a missing key", 2, func() error {
				return outcome.Ignore(errorOf(p.store.Get(s.ctx, "missing")), state.ErrNotFound)
			}},
			{"Update of a new key", 2, func() error { return errorOf(p.store.Update(s.ctx, rand.Text(), increment)) }},
			{"Delete of a missing key", 2, func() error { return p.store.Delete(s.ctx, "missing") }},
			{"All", 2, func() error { return errorOf(p.store.All(s.ctx)) }},
			{"Lock and release", 2, func() error { return p.client.Lock(s.ctx, "l", hold) }},
		})
	})
}
