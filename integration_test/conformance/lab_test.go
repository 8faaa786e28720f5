package conformance

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The IDs of the workers. Messages to one node go to the first.
const first, second = "first", "second"

// lab is a NATS server and its nodes. It does not use package clustertest, because it changes the limits of the account,
// and because nodes must behave as in production.
type lab struct {
	t      *testing.T
	ctx    context.Context
	server *natstest.Mem
	config cluster.Config // for the nodes that start from now on
	sender *node          // nil until first used
	// route, if set, is how the nodes that start from now on reach the server.
	route nats.InProcessConnProvider

	mu   sync.Mutex
	runs []*run
}

// node is a process.
type node struct {
	*cluster.Node
	killed chan struct{}
	cutOff chan struct{} // closed after killed, once the connection is closed too
	kill   func()
}

// run is one invocation of a handler.
type run struct {
	name       string
	attempt    int
	node       *node
	start, end time.Time
	succeeded  bool
}

// script is what a handler does.
type script func(ctx context.Context, r *run) error

func succeed(context.Context, *run) error { return nil }

func newLab(t *testing.T) *lab {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return &lab{
		t: t, ctx: t.Context(), server: natstest.Memory(t),
		config: cluster.Config{Cluster: "test", MaxBytes: 32 << 20, Log: log},
	}
}

// must ends the test after an error that says nothing about the rule under test.
func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) newNode(id string) *node {
	l.t.Helper()
	nc, err := cluster.Dial(l.ctx, "", nats.InProcessServer(cmp.Or[nats.InProcessConnProvider](l.route, l.server.Server)))
	l.must(err)
	cfg := l.config
	cfg.Node = id
	n := &node{killed: make(chan struct{}), cutOff: make(chan struct{})}
	n.Node, err = cluster.New(nc, cfg)
	l.must(err)
	n.kill = sync.OnceFunc(func() {
		close(n.killed)
		nc.Close()
		close(n.cutOff)
	})
	l.t.Cleanup(n.stop)
	return n
}

// stop kills the node and waits for its goroutines.
func (n *node) stop() {
	n.kill()
	_ = n.Close()
}

func (n *node) isKilled() bool {
	select {
	case <-n.killed:
		return true
	default:
		return false
	}
}

// client returns a node that sends and inspects, and is not a member.
func (l *lab) client() *cluster.Node {
	l.t.Helper()
	if l.sender == nil || l.sender.isKilled() {
		l.sender = l.newNode("")
		l.must(l.sender.Observe(l.ctx))
	}
	return l.sender.Node
}

// start starts a worker for one path.
func (l *lab) start(id string, p path, s script, opts ...cluster.HandleOption) *node {
	l.t.Helper()
	return l.startAll(id, []path{p}, s, opts...)
}

func (l *lab) startAll(id string, all []path, s script, opts ...cluster.HandleOption) *node {
	l.t.Helper()
	n := l.newNode(id)
	for _, p := range all {
		p.register(n.Node, l.record(n, s), slices.Clone(opts))
	}
	if err := n.Join(l.ctx); !n.isKilled() { // A handler may start, and crash the node, before Join returns.
		l.must(err)
	}
	return n
}

// record returns a handler that records its runs. Go cannot stop the handlers of a killed node, so they do not count.
func (l *lab) record(n *node, s script) handler {
	return func(ctx context.Context, name string, attempt int) error {
		if n.isKilled() {
			<-n.cutOff // A dead process stores no failure.
			return context.Canceled
		}
		r := &run{name: name, attempt: attempt, node: n, start: time.Now()}
		l.mu.Lock()
		l.runs = append(l.runs, r)
		l.mu.Unlock()
		err := s(ctx, r)
		l.mu.Lock()
		defer l.mu.Unlock()
		r.end, r.succeeded = time.Now(), err == nil && !n.isKilled()
		return err
	}
}

func (l *lab) send(p path, names ...string) {
	l.t.Helper()
	for _, name := range names {
		l.must(p.send(l.ctx, l.client(), body{Name: name}))
	}
}

func numbered(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("m", i))
	}
	return names
}

// runsOf returns the runs of the named messages, or of all messages if there is no name, in the order of their starts.
func (l *lab) runsOf(names ...string) (all []run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.runs {
		if len(names) == 0 || slices.Contains(names, r.name) {
			all = append(all, *r)
		}
	}
	return all
}

func (l *lab) hasSucceeded(name string) bool {
	return slices.ContainsFunc(l.runsOf(name), func(r run) bool { return r.succeeded })
}

// waitFor reports whether a condition holds within a period.
func waitFor(period time.Duration, holds func() bool) bool {
	for end := time.Now().Add(period); !holds(); {
		if time.Now().After(end) {
			return false
		}
		pass(period / 100)
	}
	return true
}

func pass(d time.Duration) {
	time.Sleep(d) // The time is fake.
}

// busyFor keeps a handler busy, unless its context is canceled first.
func busyFor(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// expectHandled returns an error unless all named messages are handled within a period.
func (l *lab) expectHandled(p path, period time.Duration, names ...string) error {
	left := slices.Clone(names)
	if !waitFor(period, func() bool {
		left = slices.DeleteFunc(left, l.hasSucceeded)
		return len(left) == 0
	}) {
		return fmt.Errorf("not handled within %v: %v", period, left)
	}
	pass(200 * time.Millisecond)
	for _, name := range names {
		if err := p.confirm(l.ctx, l.client(), name); err != nil {
			return err
		}
	}
	return nil
}

// expectAttempts returns an error unless the handler of a message has seen exactly the given attempts.
func (l *lab) expectAttempts(name string, want ...int) error {
	var got []int
	for _, r := range l.runsOf(name) {
		got = append(got, r.attempt)
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s had the attempts %v, want %v", name, got, want)
	}
	return nil
}

func (l *lab) deadLetters(p path) (all []cluster.DeadLetter) {
	l.t.Helper()
	for letter, err := range l.client().DeadLetters().List(l.ctx, p.kind) {
		l.must(err)
		all = append(all, letter)
	}
	return all
}

// expectDeadLetters returns an error unless exactly the named messages are dead letters.
func (l *lab) expectDeadLetters(p path, want ...string) error {
	var got []string
	for _, letter := range l.deadLetters(p) {
		got = append(got, letter.ID)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		return fmt.Errorf("the dead letters are %v, want %v", got, want)
	}
	return nil
}
