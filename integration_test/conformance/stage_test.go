package conformance

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/state"
)

// stage is a lab behind a faulty link, with a node that calls the operations and a worker that handles every path.
type stage struct {
	*lab
	network trapper
	link    *testbed.Link
	urls    string // empty for a standalone server
	arrange func() // runs between the preparation of the calls and the trouble

	node, worker *cluster.Node
	registry     *kvregistry.Registry
	store        *state.Store[int]
	workflows    sync.Map // the functions of scripted jobs, by ID
	cells        int
}

type trapper interface {
	SetTrap(testbed.Trap)
	ClearTraps()
}

type (
	scripted struct{} // a job that runs a function of stage.workflows
	doomed   struct{} // a message that fails for good the first time that it is handled
	idle     struct{} // a kind without messages, which rows may pause
	question struct{}
)

func (question) Kind() string { return "question" }
func (question) Returns(int)  {}

// sideCluster has the registries, and the workers that come and go. A worker that fails to leave keeps its partitions
// for a lease, which would be a second trouble for the other rows.
const sideCluster = "side"

// answer is the result of every call and job.
const answer = 42

// overtakeRealClock moves fake time from the year 2000 into the future. The file store of nats-server takes the age of a
// message from a clock outside the bubble, and would find all messages expired.
func overtakeRealClock() { pass(100 * 365 * 24 * time.Hour) }

func newStandaloneStage(t *testing.T, cfg testbed.Config) (*stage, *testbed.Server) {
	t.Helper()
	s, server := newEmptyStandaloneStage(t, cfg)
	s.startNodes()
	return s, server
}

func newEmptyStandaloneStage(t *testing.T, cfg testbed.Config) (*stage, *testbed.Server) {
	t.Helper()
	overtakeRealClock()
	server, err := testbed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	return newEmptyStage(t, server, server.NewLink("nodes"), ""), server
}

func newEmptyStage(t *testing.T, network trapper, link *testbed.Link, urls string) *stage {
	t.Helper()
	// The slowest elections of a stock server outlast the default lease.
	config := cluster.Config{Cluster: "test", MaxBytes: 8 << 20, Lease: 30 * time.Second, Log: slog.New(slog.DiscardHandler)}
	return &stage{lab: &lab{t: t, ctx: t.Context(), config: config}, network: network, link: link, urls: urls, arrange: func() {}}
}

func (s *stage) startNodes() {
	setup := &cell{stage: s, name: "the stage"}
	s.t.Cleanup(setup.cleanUp)
	s.worker = setup.addNode(first)
	s.registerHandlers()
	s.must(s.worker.Join(s.ctx))

	s.node = setup.addNode("caller")
	s.must(s.node.Join(s.ctx))
	s.registry = setup.addRegistry("registry")
	s.must(s.registry.Join(s.ctx))

	var err error
	s.store, err = state.Open[int](s.ctx, s.node, "numbers")
	s.must(err)
	pass(5 * time.Second)
}

func (s *stage) registerHandlers() {
	worker := &node{Node: s.worker}
	for _, p := range paths {
		p.register(s.worker, s.record(worker, succeed), nil)
	}

	cluster.Handle(s.worker, adapt[idle](s.record(worker, succeed)))
	cluster.HandleCall(s.worker, func(context.Context, *cluster.Msg[question]) (int, error) { return answer, nil })
	cluster.Handle(s.worker, adapt[doomed](s.record(worker, func(_ context.Context, r *run) error {
		if len(s.runsOf(r.name)) == 1 {
			return cluster.Permanent(errFailed)
		}
		return nil
	})))
	jobs.Handle(s.worker, func(ctx context.Context, m *cluster.Msg[task[scripted]]) (int, error) {
		workflow, ok := s.workflows.Load(m.ID)
		if !ok {
			return answer, nil
		}
		return answer, workflow.(func(context.Context) error)(ctx)
	}, cluster.Concurrency(100))
}

func (s *stage) dial(ctx context.Context) (*nats.Conn, error) {
	if s.urls == "" {
		return cluster.Dial(ctx, "", nats.InProcessServer(socket{s.link}))
	}
	return cluster.Dial(ctx, s.urls)
}

// socket makes a link that is down fail as a network does, so that Dial tries again.
type socket struct{ link *testbed.Link }

func (s socket) InProcessConn() (net.Conn, error) {
	conn, err := s.link.InProcessConn()
	if err != nil {
		return nil, &net.OpError{Op: "dial", Err: err}
	}
	return conn, nil
}

// cell is one call of one operation.
type cell struct {
	*stage
	name     string
	id       string // names whatever the call creates
	deadline time.Duration

	// hasEffect, if the row sets it, reports whether the call has changed the cluster.
	hasEffect func() bool
	// needsOutcome is set by a row whose errors say whether anything was stored.
	needsOutcome bool

	prepared, started, done chan struct{}
	cleanups                []func()
	began                   time.Time
	took                    time.Duration
	err                     error
}

// prepare runs a row until it calls begin.
func (s *stage) prepare(op operation, deadline time.Duration) *cell {
	s.cells++
	c := &cell{
		stage: s, name: op.name, id: fmt.Sprint("c", s.cells), deadline: deadline,
		prepared: make(chan struct{}), started: make(chan struct{}), done: make(chan struct{}),
	}
	go func() {
		defer close(c.done)
		c.err = op.run(c)
		c.took = time.Since(c.began)
	}()

	select {
	case <-c.prepared:
	case <-c.done:
		s.t.Errorf("%s has returned %v, want a call of begin", op.name, c.err)
	}
	return c
}

// begin waits for the trouble, and returns the context of the call.
func (c *cell) begin() context.Context {
	close(c.prepared)
	<-c.started

	c.began = time.Now()
	ctx, cancel := context.WithTimeout(c.ctx, c.deadline)
	c.onCleanup(cancel)
	return ctx
}

// must ends the row after an error in its preparation.
func (c *cell) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Errorf("cannot prepare %s: %v", c.name, err)
		runtime.Goexit()
	}
}

func (c *cell) await(what string, holds func() bool) {
	c.t.Helper()
	if !waitFor(time.Second, holds) && !waitFor(time.Minute, holds) {
		c.must(fmt.Errorf("not within a minute: %s", what))
	}
}

func (c *cell) onCleanup(f func()) { c.cleanups = append(c.cleanups, f) }

func (c *cell) cleanUp() {
	for _, f := range slices.Backward(c.cleanups) {
		f()
	}
}

func (c *cell) connect() *nats.Conn {
	nc, err := c.dial(c.ctx)
	c.must(err)
	c.onCleanup(nc.Close)
	return nc
}

// addNode returns a node that has not joined yet.
func (c *cell) addNode(id string) *cluster.Node { return c.addNodeTo(c.config.Cluster, id) }

func (c *cell) addNodeTo(name, id string) *cluster.Node {
	cfg := c.config
	cfg.Cluster = name
	cfg.Node = id
	n, err := cluster.New(c.connect(), cfg)
	c.must(err)
	c.onCleanup(func() { _ = n.Close() })
	return n
}

// addRegistry returns a registry that has not joined yet.
func (c *cell) addRegistry(id string) *kvregistry.Registry {
	r, err := kvregistry.New(c.connect(), kvregistry.Config{Cluster: sideCluster, Node: id, Lease: c.config.Lease, Log: c.config.Log})
	c.must(err)
	c.onCleanup(func() { _ = r.Close() })
	return r
}

var errWrongResult = errors.New("wrong result")

// expect returns the error of a call or, if it has succeeded, compares its result.
func expect[T comparable](err error, got, want T) error {
	if err == nil && got != want {
		return fmt.Errorf("%w: %v instead of %v", errWrongResult, got, want)
	}
	return err
}

// expectOne is expect for a list in which exactly one element must match.
func expectOne[T any](err error, list []T, matches func(T) bool) error {
	found := 0
	for _, element := range list {
		if matches(element) {
			found++
		}
	}
	return expect(err, found, 1)
}

func collect[T any](seq iter.Seq2[T, error]) (all []T, err error) {
	for element, err := range seq {
		if err != nil {
			return nil, err
		}
		all = append(all, element)
	}
	return all, nil
}

// watchFor reads a watch until an element matches. A watch may end silently, but only with its context.
func watchFor[T any](ctx context.Context, seq iter.Seq2[T, error], matches func(T) bool) error {
	for element, err := range seq {
		if err != nil || matches(element) {
			return err
		}
	}
	return expect(ctx.Err(), "the end of the watch", "an element")
}
