package integration_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

var groundName = flag.String("ground", "memory", "the NATS of the scenarios: memory (embedded in the test), server (a process with files) or cluster (three of them)")

// ground is a NATS that scenarios run on.
type ground struct {
	url string
	// stop ends NATS at once; start starts it again.
	stop, start func(t *testing.T)
	// keeps tells whether NATS still has its streams after a restart.
	keeps bool
}

// world is one scenario: a cluster of its own on a ground.
type world struct {
	*ground
	cluster string
}

// newWorld returns the world of a scenario that runs beside others.
func newWorld(t *testing.T) *world {
	t.Helper()
	t.Parallel()
	natstest.Scenario(t)
	if *groundName == "memory" { // it starts in milliseconds
		return worldOn(t, startGround(t))
	}
	w := worldOn(t, suite.ground())
	t.Cleanup(func() {
		if t.Failed() {
			suite.failed.Store(true)
		}
	})
	js := w.jetstream(t)
	t.Cleanup(func() { // make room for others
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), limit)
		defer cancel()
		for _, s := range w.streams(ctx, t, js) {
			if err := js.DeleteStream(ctx, s.Config.Name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
				t.Error(err)
			}
		}
	})
	return w
}

// newWorldAlone returns a world with a NATS that no other scenario uses. The
// scenario may restart it.
func newWorldAlone(t *testing.T) *world {
	t.Helper()
	t.Parallel()
	natstest.Scenario(t)
	return worldOn(t, startGround(t))
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_-]+`)

func worldOn(t *testing.T, g *ground) *world {
	name := notInNames.ReplaceAllString(t.Name(), "-")
	return &world{ground: g, cluster: name[:min(len(name), 50)]}
}

func startGround(t testing.TB) *ground {
	t.Helper()
	switch *groundName {
	case "memory":
		return startMemory(t)
	case "server":
		s := natstest.Start(t)
		return &ground{url: s.URL(), keeps: true, stop: func(*testing.T) { s.Kill() }, start: func(t *testing.T) { s.Restart(t) }}
	case "cluster":
		c := natstest.StartCluster(t, 3)
		return &ground{url: c.URL(), keeps: true, stop: func(*testing.T) {
			for _, s := range c.Servers {
				s.Kill()
			}
		}, start: func(t *testing.T) {
			for _, s := range c.Servers {
				s.RestartNoWait(t)
			}
			for _, s := range c.Servers {
				s.WaitReady(t)
			}
		}}
	default:
		t.Fatalf("-ground is %q: want memory, server or cluster", *groundName)
		return nil
	}
}

// startMemory embeds NATS in this process. It listens for other processes and
// has no directory.
func startMemory(t testing.TB) *ground {
	t.Helper()
	start := func(addr string) *embedded.Server {
		srv, err := embedded.Start(context.Background(), embedded.Config{Addr: addr})
		if err != nil {
			t.Fatal(err)
		}
		return srv
	}
	srv := start("127.0.0.1:0")
	t.Cleanup(func() { _ = srv.Close() })
	g := &ground{url: srv.ClientURL()}
	g.stop = func(t *testing.T) {
		if err := srv.Close(); err != nil {
			t.Fatal(err)
		}
	}
	g.start = func(*testing.T) { srv = start(strings.TrimPrefix(g.url, "nats://")) }
	return g
}

// jetstream returns JetStream over a connection of its own.
func (w *world) jetstream(t *testing.T) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(w.dial(t))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// streams returns the streams of the world's cluster.
func (w *world) streams(ctx context.Context, t *testing.T, js jetstream.JetStream) (all []*jetstream.StreamInfo) {
	t.Helper()
	list := js.ListStreams(ctx)
	for info := range list.Info() {
		if strings.Contains(info.Config.Name+"_", "_"+w.cluster+"_") {
			all = append(all, info)
		}
	}
	if err := list.Err(); err != nil {
		t.Error(err)
	}
	return all
}

// stored returns a number that grows with each message without a key that is stored
// for the world's cluster. It asks for each stream by its name: in a cluster, a list may
// lack some.
func (w *world) stored(t *testing.T) (sum uint64) {
	t.Helper()
	js := w.jetstream(t)
	for _, name := range []string{"WORK", "MAIL", "FANOUT", "LATER", "DEAD"} {
		natstest.Eventually(t, name+" has a leader", func() bool {
			s, err := js.Stream(bounded(t), "catga_"+w.cluster+"_"+name)
			if err != nil {
				return false
			}
			sum += s.CachedInfo().State.LastSeq
			return true
		})
	}
	return sum
}

// waiting returns the consumers that have messages to deliver, or wait for acks.
func (w *world) waiting(t *testing.T) (busy []string) {
	t.Helper()
	js := w.jetstream(t)
	for _, s := range w.streams(bounded(t), t, js) {
		stream, err := js.Stream(bounded(t), s.Config.Name)
		if err != nil {
			return []string{err.Error()}
		}
		list := stream.ListConsumers(bounded(t))
		for c := range list.Info() {
			if c.Config.Durable != "" && c.NumPending+uint64(c.NumAckPending) > 0 {
				busy = append(busy, fmt.Sprintf("%s of %s: %d pending, %d without an ack", c.Name, c.Stream, c.NumPending, c.NumAckPending))
			}
		}
		if err := list.Err(); err != nil {
			return []string{err.Error()}
		}
	}
	return busy
}

// limit bounds every wait of a scenario.
const limit = 60 * time.Second

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

// dial connects as a service does. The connection ends with the test.
func (w *world) dial(t *testing.T, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := cluster.Dial(bounded(t), w.url, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// node makes a node in this process that has not joined yet.
func (w *world) node(t *testing.T, id string, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	return w.nodeOver(t, w.dial(t), cluster.Config{Node: id}, register)
}

func (w *world) nodeOver(t *testing.T, nc *nats.Conn, cfg cluster.Config, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	cfg.Cluster, cfg.Log = w.cluster, logger(t)
	n, err := cluster.New(nc, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if register != nil {
		register(n)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// join makes a node in this process that has joined.
func (w *world) join(t *testing.T, id string, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	return joined(t, w.node(t, id, register))
}

func joined(t *testing.T, n *cluster.Node) *cluster.Node {
	t.Helper()
	if err := n.Join(bounded(t)); err != nil {
		t.Fatal(err)
	}
	return n
}

// observe makes a node in this process that observes.
func (w *world) observe(t *testing.T) *cluster.Node {
	t.Helper()
	n := w.node(t, "", nil)
	if err := n.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}
	return n
}

// crasher makes a node in this process that has joined. crash closes its
// connection, so that the others see what they see of a killed process.
func (w *world) crasher(t *testing.T, cfg cluster.Config, register func(*cluster.Node)) (n *cluster.Node, crash func()) {
	t.Helper()
	nc := w.dial(t)
	return joined(t, w.nodeOver(t, nc, cfg, register)), nc.Close
}

// logger writes to the log of the test, which go test shows if it fails.
func logger(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.String("at", a.Value.Time().Format("05.000"))
			}
			return a
		},
	}))
}

// sees waits until ok holds for n's view.
func sees(t *testing.T, n *cluster.Node, what string, ok func(cluster.View) bool) {
	t.Helper()
	if err := n.Wait(bounded(t), ok); err != nil {
		t.Fatalf("%s does not see %s: %v; it sees %+v", n.ID(), what, err, n.View())
	}
}

func online(ids ...string) func(cluster.View) bool {
	return func(v cluster.View) bool {
		for _, id := range ids {
			if m, ok := v.Member(id); !ok || m.State == cluster.Offline {
				return false
			}
		}
		return true
	}
}

func offline(id string, reason cluster.Reason) func(cluster.View) bool {
	return func(v cluster.View) bool {
		m, ok := v.Member(id)
		return ok && m.State == cluster.Offline && m.Reason == reason
	}
}

// receive takes one value from ch.
func receive[T any](t *testing.T, ch <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-bounded(t).Done():
		t.Fatalf("not within %v: %s", limit, what)
		panic("unreachable")
	}
}

// suite has the ground that scenarios share. It ends after the last test.
var suite = &shared{}

type shared struct {
	testing.TB // nil: the methods that natstest calls are below

	once     sync.Once
	found    *ground
	failed   atomic.Bool // a scenario: then natstest prints the logs of the servers
	mu       sync.Mutex
	cleanups []func()
}

func (s *shared) ground() *ground {
	s.once.Do(func() { s.found = startGround(s) })
	return s.found
}

func (s *shared) end() {
	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
}

func (s *shared) Helper() {}

func (s *shared) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

func (s *shared) TempDir() string {
	dir, err := os.MkdirTemp("", "integration-")
	if err != nil {
		panic(err)
	}
	s.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (s *shared) Failed() bool              { return s.failed.Load() }
func (s *shared) Logf(f string, a ...any)   { fmt.Printf(f+"\n", a...) }
func (s *shared) Fatal(a ...any)            { panic(fmt.Sprint(a...)) }
func (s *shared) Fatalf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
