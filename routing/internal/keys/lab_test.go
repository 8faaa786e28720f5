package keys

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
	"github.com/catga/catga-go/routing/internal/request"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// lab is a NATS server in this process, the view of the members, and their locks.
type lab struct {
	*natstest.Mem
	options provision.Options
	memory  int64  // of each node
	onPick  func() // if set, it is called whenever a worker is chosen

	mu    sync.Mutex
	all   map[string]members.Member
	now   *members.View
	locks map[string]chan struct{}
	fence uint64
}

func newLab(t testing.TB) *lab {
	var none *members.View
	return &lab{
		Mem: natstest.Memory(t), options: provision.Options{MaxBytes: 64 << 20},
		all: map[string]members.Member{}, memory: 4 << 30, now: none.Next(nil, true), locks: map[string]chan struct{}{},
	}
}

func (l *lab) view() *members.View {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now
}

func (l *lab) set(m members.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all[m.ID] = m
	before := l.now
	l.now = before.Next(slices.Collect(maps.Values(l.all)), true)
	close(before.Superseded)
}

// term is the time for which a node has a lock.
type term struct {
	context.Context
	fence uint64
}

func (t term) Fence() uint64 { return t.fence }
func (t term) Held() bool    { return t.Err() == nil }

func (l *lab) lock(ctx context.Context, name string, do func(context.Context, dispatch.Term) error) error {
	l.mu.Lock()
	lock := l.locks[name]
	if lock == nil {
		lock = make(chan struct{}, 1)
		l.locks[name] = lock
	}
	l.mu.Unlock()
	select {
	case lock <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-lock }()
	l.mu.Lock()
	l.fence++
	t := term{ctx, l.fence}
	l.mu.Unlock()
	return do(ctx, t)
}

// node is a member of the lab.
type node struct {
	*Keys
	lab    *lab
	nc     *nats.Conn
	runner *handler.Runner // of its kind
	server *request.Server
	member members.Member
	alive  context.Context // until it crashes
	crash  context.CancelFunc
}

// join starts a node that handles the kind "k".
func (l *lab) join(t testing.TB, id string, handle func(context.Context, *handler.Message) error) *node {
	t.Helper()
	n := &node{lab: l, nc: l.Dial(t), member: members.Member{Member: kvregistry.Member{ID: id, Token: rand.Text(), Kinds: []string{"k"}, Mail: "wait"}}}
	n.alive, n.crash = context.WithCancel(context.Background())
	n.runner = handler.New(handler.Kind{Name: "k", Handle: func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		return handler.Answer{}, handle(ctx, m)
	}})
	kinds := map[string]*handler.Runner{"k": n.runner}
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	stored, err := msgstore.Open(t.Context(), n.nc, msgstore.Config{Cluster: "test", Node: id, Streams: l.options, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	caller, err := request.NewCaller(t.Context(), n.nc, "test", id, func(n request.Node) members.State { return l.view().State(n.ID, n.Token) }, log)
	if err != nil {
		t.Fatal(err)
	}
	q := newQueue(stored, queue.Config{Kinds: kinds})
	n.Keys, err = New(n.nc, Config{
		Cluster: "test", Node: id, Kinds: kinds, Queue: q, Caller: caller, Log: log, View: l.view, Pick: l.pick, OnFailover: func() {},
		Memory: l.memory,
		Lock: func(ctx context.Context, name string, do func(context.Context, dispatch.Term) error) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(n.alive, cancel)()
			return l.lock(ctx, name, do)
		},
		Trusted: func() context.Context { return n.alive },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.server = request.NewServer(n.nc, "test", id, n.Runners(), log)
	if err := n.server.Listen(t.Context(), n.member.Token); err != nil {
		t.Fatal(err)
	}
	l.set(n.member)
	n.Start(t.Context())
	t.Cleanup(func() {
		n.crash()
		n.Close()
		n.server.Close()
		_ = q.Close()
		caller.Close()
	})
	return n
}

// pick chooses any node that handles the kind and was not tried.
func (l *lab) pick(kind string) (request.Pick, func()) {
	return func(tried []request.Node) (request.Node, error) {
		view, tokens := l.view(), []string{}
		for _, n := range tried {
			tokens = append(tokens, n.Token)
		}
		if m, ok := view.Pick(members.Criteria{Kind: kind, Policy: members.LeastBusy}, tokens...); ok {
			if l.onPick != nil {
				l.onPick()
			}
			return request.Node{ID: m.ID, Token: m.Token}, nil
		}
		if len(view.Handlers(kind)) == 0 {
			return request.Node{}, outcome.ErrNoHandler
		}
		return request.Node{}, outcome.ErrNoMember
	}, func() {}
}

// next returns the id of a new node that dispatches a partition as soon as it has joined.
func (l *lab) next(partition int) string {
	now := l.view()
	for i := 0; ; i++ {
		id := fmt.Sprint("next-", i)
		var all []members.Member
		for _, m := range now.Members {
			all = append(all, *m)
		}
		if _, ok := now.Member(id); ok {
			continue
		}
		then := now.Next(append(all, members.Member{ID: id, Kinds: []string{"k"}, Mail: "wait"}), true)
		if members.Owner(keyLayout{}.lockName(partition), then.Workers("")) == id {
			return id
		}
	}
}

// kill ends the connection of the node, and the others mark it as dead.
func (n *node) kill() {
	n.nc.Close()
	n.crash()
	n.end(members.Lost)
}

// end says that the node is leaving, has left or is lost.
func (n *node) end(state members.State) {
	n.member.State = state
	n.lab.set(n.member)
}

func (n *node) send(t testing.TB, key, id string) {
	t.Helper()
	header := nats.Header{msgstore.HeaderKey: {key}, msgstore.HeaderKind: {"k"}}
	header.Set(msgstore.HeaderID, id) // With an ID of its sender instead, it would stay in its stream after it has been handled.
	if err := n.Queue.Send(t.Context(), msgstore.Message{To: msgstore.Key(key), Kind: "k", Header: header}); err != nil {
		t.Fatal(err)
	}
}

// ofKeys completes a dispatcher of keys that a test has built by hand.
func ofKeys(d *dispatcher) *dispatcher {
	d.scheduler = keyScheduler{d}
	return d
}

// keysOf returns n keys of a partition.
func keysOf(partition, n int) (all []string) {
	for i := 0; len(all) < n; i++ {
		if key := fmt.Sprint("key-", i); msgstore.Key(key) == msgstore.Target(fmt.Sprint("key.", partition)) {
			all = append(all, key)
		}
	}
	return all
}

// progressOf reads what the dispatcher of a partition has written down.
func (n *node) progressOf(t testing.TB, partition int) (checkpoint, uint64, error) {
	m, _, err := read.Get(t.Context(), n.nc, n.stream, read.Query{LastBySubj: n.checkpointSubject(partition)})
	return decodeJSON[checkpoint](m.Data), m.Seq, err
}

// receive waits for what a handler says.
func receive[T any](t testing.TB, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(20 * time.Second):
		t.Fatal("no handler has run within 20 s")
	}
	return v
}

// newQueue returns a queue whose kinds need no permits.
func newQueue(s *msgstore.Store, c queue.Config) *queue.Queue {
	c.Limiter = &limiter.Limiter{}
	return queue.New(s, c)
}
