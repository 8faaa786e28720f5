//go:build long

package faults_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// clusterName is the cluster that all nodes join, each test on a NATS of its own.
const clusterName = "faults"

// job is the message of all tests. It can be sent and called.
type job struct {
	ID   string
	Body []byte
}

func (job) Kind() string   { return "job" }
func (job) Returns(string) {}

// memory starts a NATS server in this process and returns its URL.
func memory(t *testing.T) string {
	t.Helper()
	natstest.Scenario(t)
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0"})
	must(t, err)
	t.Cleanup(func() { _ = srv.Close() })
	return srv.ClientURL()
}

func dial(t *testing.T, url string, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := cluster.Dial(t.Context(), url, opts...)
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

type handler func(context.Context, *cluster.Msg[job]) error

// newNode makes a node that handles jobs, if handle is not nil.
func newNode(t *testing.T, nc *nats.Conn, id string, handle handler) *cluster.Node {
	t.Helper()
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id})
	must(t, err)
	if handle != nil {
		cluster.HandleCall(n, func(ctx context.Context, m *cluster.Msg[job]) (string, error) { return id, handle(ctx, m) })
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// join makes a node with a connection of its own that has joined.
func join(t *testing.T, url, id string, handle handler) *cluster.Node {
	t.Helper()
	return joinOver(t, dial(t, url), id, handle)
}

func joinOver(t *testing.T, nc *nats.Conn, id string, handle handler) *cluster.Node {
	t.Helper()
	n := newNode(t, nc, id, handle)
	must(t, n.Join(t.Context()))
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// within waits until ok returns true. It returns false if that takes longer than limit.
func within(limit time.Duration, ok func() bool) bool {
	end := time.After(limit)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-end:
			return ok()
		case <-tick.C:
		}
	}
	return true
}

// await waits for what a test needs before it can show anything.
func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	if !within(time.Minute, ok) {
		t.Fatalf("not so within a minute: %s", what)
	}
}

// pass lets time go by in which a fault can do its harm.
func pass(d time.Duration) { <-time.After(d) }

// sees tells whether the view of n is fresh and has all of ids as members.
func sees(n *cluster.Node, ids ...string) bool {
	v := n.View()
	for _, id := range ids {
		if m, ok := v.Member(id); !ok || m.State == cluster.Offline {
			return false
		}
	}
	return !v.Stale
}

func awaitAll(t *testing.T, nodes ...*cluster.Node) {
	t.Helper()
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ID())
	}
	await(t, "the nodes see each other", func() bool {
		for _, n := range nodes {
			if !sees(n, ids...) {
				return false
			}
		}
		return true
	})
}

// runs counts how often each job was run.
type runs struct {
	mu    sync.Mutex
	count map[string]int
}

// handle is a handler that does nothing else.
func (r *runs) handle(_ context.Context, m *cluster.Msg[job]) error {
	r.add(m.Body.ID)
	return nil
}

func (r *runs) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == nil {
		r.count = map[string]int{}
	}
	r.count[id]++
}

func (r *runs) of(id string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count[id]
}

// atLeast returns how many of the jobs "<name>-0" to "<name>-<n-1>" were run that often.
func (r *runs) atLeast(times int, name string, n int) (count int) {
	for i := range n {
		if r.of(fmt.Sprintf("%s-%d", name, i)) >= times {
			count++
		}
	}
	return count
}

// registry returns the stream of the members, which NATS republishes to all nodes, or nil.
func registry(t *testing.T, nc *nats.Conn) *jetstream.StreamInfo {
	t.Helper()
	js, err := jetstream.New(nc)
	must(t, err)
	streams := js.ListStreams(t.Context())
	for info := range streams.Info() {
		if info.Config.RePublish != nil && strings.HasPrefix(info.Config.Name, "KV_catga_") {
			return info
		}
	}
	return nil
}
