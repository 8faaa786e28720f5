package queue_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// This file has what the tests share: nodes in this process, and nodes as processes that can be
// killed.

const cluster = "test"

var errNo = errors.New("no")

func TestMain(m *testing.M) {
	natstest.AsRole(playNode)
	natstest.Main(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// config has what a test says of a node.
type config struct {
	Node      string
	Kinds     map[string]*handler.Runner
	Mail      kvregistry.MailPolicy
	Anonymous bool
	Streams   provision.Options
	Choose    func(kind string, h nats.Header) (id string, ok bool)
	Gone      func(id string) bool
	Meant     func(h nats.Header) bool
	Log       *slog.Logger
	LongAfter time.Duration
}

func (c config) store() msgstore.Config {
	return msgstore.Config{Cluster: cluster, Node: c.Node, Streams: c.Streams, Choose: c.Choose, Gone: c.Gone, Log: c.Log}
}

// open returns a Queue with a connection of its own. It is closed with the test.
func open(t testing.TB, url string, c config) *queue.Queue {
	t.Helper()
	s, err := msgstore.Open(t.Context(), natstest.Dial(t, url), c.store())
	if err != nil {
		t.Fatal(err)
	}
	q := newQueue(s, queue.Config{
		Kinds: c.Kinds, Mail: c.Mail, Anonymous: c.Anonymous, MatchesBroadcast: c.Meant, LongAfter: c.LongAfter,
	})
	t.Cleanup(func() { _ = q.Close() })
	return q
}

// join starts a node that handles the kind "k" until the test ends.
func join(t testing.TB, url, id string, k handler.Kind) *queue.Queue {
	t.Helper()
	return start(t, url, config{Node: id}, k)
}

func start(t testing.TB, url string, c config, k handler.Kind) *queue.Queue {
	t.Helper()
	k.Name = "k"
	c.Kinds = map[string]*handler.Runner{"k": handler.New(k)}
	q := open(t, url, c)
	if err := errors.Join(q.Prepare(t.Context()), q.Start(t.Context())); err != nil {
		t.Fatal(err)
	}
	return q
}

// handle makes a handler of a function that has no answer.
func handle(f func(context.Context, *handler.Message) error) handler.Func {
	return func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		return handler.Answer{}, f(ctx, m)
	}
}

type nodeSpec struct{ URL, ID string }

// startNode starts a node in a process of its own, which prints the ID of each message that it begins.
func startNode(t testing.TB, url, id string) *natstest.Child {
	t.Helper()
	p := natstest.Spawn(t, natstest.Role(nodeSpec{url, id}))
	p.Await("ready")
	return p
}

// playNode is the process. "slow" in an id runs until the end, "poison" kills the node.
func playNode(spec nodeSpec) error {
	nc := must(nats.Connect(spec.URL, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectBufSize(-1), nats.RetryOnFailedConnect(true)))
	k := handler.New(handler.Kind{Name: "k", Concurrency: 32, Retries: 1, MinBackoff: 200 * time.Millisecond, Handle: handle(func(ctx context.Context, m *handler.Message) error {
		fmt.Println("run", m.ID)
		switch {
		case strings.Contains(m.ID, "poison"):
			os.Exit(1)
		case strings.Contains(m.ID, "slow"):
			<-ctx.Done()
		}
		return nil
	})})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // a NATS server may be down
	defer cancel()
	s := must(msgstore.Open(ctx, nc, config{Node: spec.ID}.store()))
	q := newQueue(s, queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	fmt.Println("ready")
	if err := errors.Join(q.Prepare(ctx), q.Start(ctx)); err != nil {
		return err
	}
	natstest.AwaitEndOfInput()
	return nil
}

// runs counts how often each message was run.
type runs struct {
	mu sync.Mutex
	n  map[string]int
}

func (r *runs) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == nil {
		r.n = map[string]int{}
	}
	r.n[id]++
}

func (r *runs) of(id string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n[id]
}

func (r *runs) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.n)
}

// kind handles messages by counting them.
func (r *runs) kind() handler.Kind {
	return handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error { r.add(m.ID); return nil })}
}

func send(t testing.TB, q *queue.Queue, to msgstore.Target, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if err := q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", Header: queue.Label(id)}); err != nil {
			t.Fatal(err)
		}
	}
}

func stream(t testing.TB, url, name string) jetstream.Stream {
	t.Helper()
	s, err := must(jetstream.New(natstest.Dial(t, url))).Stream(t.Context(), "catga_"+cluster+"_"+name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// empty waits until a stream has that many messages.
func holds(t testing.TB, url, name string, n uint64) {
	t.Helper()
	s := stream(t, url, name)
	natstest.Eventually(t, fmt.Sprintf("%s has %d messages", name, n), func() bool {
		i, err := s.Info(t.Context())
		return err == nil && i.State.Msgs == n
	})
}

// newQueue returns a queue whose kinds need no permits, in a cluster that has forgotten every other node.
func newQueue(s *msgstore.Store, c queue.Config) *queue.Queue {
	c.Limiter = &limiter.Limiter{}
	c.Records = noRecords{}
	return queue.New(s, c)
}

type noRecords struct{}

func (noRecords) ListRecords(context.Context) (map[string]kvregistry.Record, error) { return nil, nil }

func (noRecords) ReadRecord(context.Context, string) (kvregistry.Record, error) {
	return kvregistry.Record{}, nil
}
