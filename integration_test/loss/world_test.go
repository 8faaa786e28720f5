//go:build long

package loss_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

const (
	clusterName = "shop"
	// formed bounds the time until all nodes have joined, or are back.
	formed = 2 * time.Minute
	// settled bounds the time from then until all work is done.
	settled = 3 * time.Minute
)

// zones has the nodes that every world begins with.
var zones = map[string]string{"n0": "x", "n1": "x", "n2": "y", "n3": "y", "n4": "z"}

// world is the servers and the nodes of one test. Only the test's goroutine changes it.
type world struct {
	t        *testing.T
	dir      string // has the journals
	nats     *natstest.Cluster
	handlers []string
	nodes    []*node
	begin    time.Time

	agenda    []appointment
	halfway   []func()  // runWorkloads calls them in the middle of the random faults
	down      bool      // a server is not back yet
	calmUntil time.Time // no server fails before then
	faults    map[string]int

	sent    atomic.Int64   // by the nodes
	clients sync.WaitGroup // the goroutines of the workloads that return after the last fault
}

// node is a sequence of processes, of which Child is the latest.
type node struct {
	*natstest.Child
	id    string
	life  int
	busy  bool // a fault is in progress
	spawn func() *natstest.Child
	leave func(*natstest.Child)

	released      bool // Such a node reports nothing, and may exit with an error while NATS is unavailable.
	joined, quiet atomic.Bool
	firstJoin     atomic.Int64 // ns
}

// newWorld starts the servers, and prepares nodes with the named handlers.
func newWorld(t *testing.T, handlers ...string) *world {
	w := &world{t: t, dir: t.TempDir(), handlers: handlers, begin: time.Now(), faults: map[string]int{}}
	t.Cleanup(func() {
		if t.Failed() && *logs != "" {
			w.must(os.CopyFS(filepath.Join(*logs, t.Name()), os.DirFS(w.dir)))
		}
	})
	if *servers == 1 {
		w.nats = &natstest.Cluster{Servers: []*natstest.Server{natstest.Start(t)}}
	} else {
		w.nats = natstest.StartPartitionable(t, *servers)
	}
	for _, id := range slices.Sorted(maps.Keys(zones)) {
		w.addNode(id)
	}
	return w
}

// addNode adds a node of the working tree, and does not start it.
func (w *world) addNode(id string) *node {
	n := &node{id: id, leave: (*natstest.Child).CloseInput}
	n.spawn = func() *natstest.Child {
		cmd := natstest.Role(nodeSpec{
			ID: id, Life: n.life, URL: w.nats.URL(), Handlers: w.handlers, Journals: w.dir, Logs: *logs,
			Seed: natstest.Seed() + uint64(n.life)<<8 + uint64(id[1]),
			Rate: float64(*rate) / float64(len(zones)), Keyed: *keyed,
		})
		cmd.Stderr = w.t.Output()
		return natstest.SpawnJSON(w.t, cmd, func(r report) {
			switch {
			case r.Sent:
				w.sent.Add(1)
			case r.Quiet:
				n.quiet.Store(true)
			default:
				n.firstJoin.CompareAndSwap(0, r.Joined)
				n.joined.Store(true)
			}
		})
	}
	w.nodes = append(w.nodes, n)
	return n
}

// buildReleased builds a program against the previous release.
func (w *world) buildReleased(src string, tags ...string) string {
	program, err := releasetest.BuildProgram(w.t.TempDir(), releasetest.Previous, "", src, tags...)
	w.must(err)
	return program
}

// start starts the node's next process, and does not wait for it to join.
func (n *node) start() {
	n.life++
	n.joined.Store(n.released)
	n.Child = n.spawn()
	n.busy = false
}

func (n *node) isUp() bool { return !n.busy && n.joined.Load() }

func (w *world) startNodes() {
	for _, n := range w.nodes {
		n.start()
	}
	w.awaitNodes("all nodes have joined", (*node).isUp)
}

func (w *world) awaitNodes(what string, ok func(*node) bool) {
	w.t.Helper()
	w.wait(what, formed, func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !ok(n) })
	})
	w.logf("%s", what)
}

// checkNodes fails the test if a process of the working tree has exited with an error.
func (w *world) checkNodes() {
	for _, n := range w.nodes {
		if !n.released && n.Exited() && n.Wait() != nil {
			w.t.Fatalf("%s has exited: %v", n.id, n.Wait())
		}
	}
}

// newClient returns a node in this process that prefers server i. enter is Join or Observe.
func (w *world) newClient(id string, i int, enter func(*cluster.Node, context.Context) error) *cluster.Node {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), formed)
	defer cancel()
	urls := strings.Split(w.nats.URL(), ",")
	i %= len(urls)
	nc, err := cluster.Dial(ctx, strings.Join(slices.Concat(urls[i:], urls[:i]), ","), nats.DontRandomize())
	w.must(err)
	w.t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id})
	w.must(err)
	w.t.Cleanup(func() { _ = n.Close() })
	w.must(enter(n, ctx))
	return n
}

// A workload starts clients in w.clients, which begin new work for as long as active reports true. verify is called once
// they have returned and all faults are repaired.
type workload func(ctx context.Context, w *world, active func() bool) (verify func())

// runWorkloads starts the nodes, and runs the workloads concurrently under the same faults.
func (w *world) runWorkloads(workloads ...workload) {
	w.startNodes()
	ctx, cancel := context.WithTimeout(w.t.Context(), 2**duration+formed+settled)
	defer w.clients.Wait()
	defer cancel()
	loading, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	var checks []func()
	for _, start := range workloads {
		checks = append(checks, start(ctx, w, func() bool { return loading.Err() == nil }))
	}
	if *evict {
		w.evictNode()
	}
	for _, do := range w.halfway {
		w.after(*duration/2, do)
	}
	w.after(*duration, stopLoad)
	w.injectFaults(*duration+formed, func() bool { return loading.Err() != nil })
	w.clients.Wait()
	for _, verify := range checks {
		verify()
	}
	w.checkMemberEvents()
	w.checkViews()
	w.checkNodes()
}

// settle waits until ok holds, or until it should have. The caller reports what is missing.
func (w *world) settle(ok func() bool) {
	for end := time.Now().Add(settled); !ok() && time.Now().Before(end); w.checkNodes() {
		time.Sleep(250 * time.Millisecond) // The backlog drains.
	}
}

// readJournal returns the complete lines of a journal.
func (w *world) readJournal(name string) []string {
	text, err := os.ReadFile(filepath.Join(w.dir, name))
	if !errors.Is(err, os.ErrNotExist) {
		w.must(err)
	}
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) logf(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%7.2fs "+format, append([]any{time.Since(w.begin).Seconds()}, args...)...)
}

// appointment is something to do at a time.
type appointment struct {
	at time.Time
	do func()
}

// after makes an appointment.
func (w *world) after(d time.Duration, do func()) {
	w.agenda = append(w.agenda, appointment{time.Now().Add(d), do})
	slices.SortStableFunc(w.agenda, func(a, b appointment) int { return a.at.Compare(b.at) })
}

// keep does what is due.
func (w *world) keep() {
	for len(w.agenda) > 0 && !time.Now().Before(w.agenda[0].at) {
		do := w.agenda[0].do
		w.agenda = w.agenda[1:]
		do()
	}
}

// wait keeps the appointments until ok holds.
func (w *world) wait(what string, limit time.Duration, ok func() bool) {
	w.t.Helper()
	for end := time.Now().Add(limit); !ok(); w.keep() {
		if time.Now().After(end) {
			w.t.Fatalf("not within %v: %s", limit, what)
		}
		time.Sleep(20 * time.Millisecond) // This is the resolution of the agenda.
		w.checkNodes()
	}
}

// when makes an appointment for the time when done is closed.
func (w *world) when(done <-chan struct{}, do func()) {
	select {
	case <-done:
		do()
	default:
		w.after(20*time.Millisecond, func() { w.when(done, do) })
	}
}
