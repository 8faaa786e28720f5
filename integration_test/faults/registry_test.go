//go:build long

package faults_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A NATS server with default settings syncs its files every two minutes. It loses
// its power, and with it the last ten changes of the registry. (The power stays on
// here: the server gets an older copy of its files.) Then one more node joins, and
// all see it.
func TestRegistryGoesBackInTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store, old := filepath.Join(dir, "store"), filepath.Join(dir, "old")
	server := natstest.Start(t, natstest.Args("-sd", store))
	a, b := join(t, server.URL(), "a", nil), join(t, server.URL(), "b", nil)
	awaitAll(t, a, b)

	server.Kill()
	must(t, os.CopyFS(old, os.DirFS(store)))
	server.Restart(t)
	for i := range 10 {
		must(t, a.SetMetadata(t.Context(), map[string]string{"step": fmt.Sprint(i)}))
	}
	await(t, "all have the last change", func() bool {
		m, _ := b.View().Member("a")
		return m.Metadata["step"] == "9"
	})
	server.Kill()
	must(t, os.RemoveAll(store))
	must(t, os.Rename(old, store))
	server.Restart(t)

	c := join(t, server.URL(), "c", nil)
	everybodySees(t, []*cluster.Node{a, b, c}, "a", "b", "c")
}

// everybodySees waits a minute until all nodes have a fresh view of all ids.
func everybodySees(t *testing.T, nodes []*cluster.Node, ids ...string) {
	t.Helper()
	wrong := func() (who []string) {
		for _, n := range nodes {
			if !sees(n, ids...) {
				who = append(who, fmt.Sprintf("%s sees %+v", n.ID(), n.View()))
			}
		}
		return who
	}
	begin := time.Now()
	if !within(time.Minute, func() bool { return len(wrong()) == 0 }) {
		t.Errorf("not all see %v after a minute: %v", ids, wrong())
	}
	t.Logf("all see %v after %v", ids, time.Since(begin).Round(time.Millisecond))
}

// republished returns a message that tells the nodes of a change of the registry, or
// nil if NATS republishes nothing.
func republished(t *testing.T, nc *nats.Conn, node *cluster.Node) *nats.Msg {
	t.Helper()
	stream := registry(t, nc)
	if stream == nil {
		return nil
	}
	seen := make(chan *nats.Msg, 100)
	sub, err := nc.ChanSubscribe(stream.Config.RePublish.Destination, seen)
	must(t, err)
	defer func() { _ = sub.Unsubscribe() }()
	must(t, nc.Flush())
	must(t, node.SetMetadata(t.Context(), map[string]string{"changed": "yes"}))
	select {
	case m := <-seen:
		return m
	case <-time.After(10 * time.Second):
		t.Fatal("the registry is not republished")
		return nil
	}
}

// Node "c" leaves and joins again. NATS has republished to all nodes that "c" left.
// A program in the same account publishes this message again, changed so that it
// looks like the next change of the registry. The registry itself does not change.
// Then node "d" joins, and this really is the next change. All see both nodes.
func TestForgedChangeOfTheRegistry(t *testing.T) {
	t.Parallel()
	url := memory(t)
	a, b, c := join(t, url, "a", nil), join(t, url, "b", nil), join(t, url, "c", nil)
	first := c.Self().Incarnation
	other := dial(t, url)
	update := republished(t, other, c)
	if update == nil {
		return // there is nothing to forge
	}
	left, err := other.SubscribeSync(update.Subject)
	must(t, err)
	must(t, other.Flush())
	must(t, c.Leave(t.Context()))
	forged, err := left.NextMsg(10 * time.Second)
	must(t, err)
	for m := forged; m != nil; m, _ = left.NextMsg(time.Second) {
		forged = m // the last one says that it has left
	}
	c = join(t, url, "c", nil)
	awaitAll(t, a, b, c)

	forged.Header.Set(jetstream.SequenceHeader, fmt.Sprint(registry(t, other).State.LastSeq+1))
	forged.Data = bytes.ReplaceAll(forged.Data, strconv.AppendUint(nil, first, 10), strconv.AppendUint(nil, c.Self().Incarnation, 10))
	must(t, other.PublishMsg(forged))
	must(t, other.Flush())
	pass(time.Second)
	d := join(t, url, "d", nil)
	everybodySees(t, []*cluster.Node{a, b, c, d}, "a", "b", "c", "d")
}

// NATS republishes each change of the registry to all nodes. A message with the
// sequence number of another stream arrives on the same subject. This also happens
// without an attacker, if a hub and a leaf node have a JetStream domain each. The
// idle nodes stay idle, and do not keep such messages in memory.
func TestStrayMessagesOnTheFeedOfTheRegistry(t *testing.T) {
	// Not parallel: it measures the memory of this process.
	url := memory(t)
	var conns []*nats.Conn
	var nodes []*cluster.Node
	for _, id := range []string{"a", "b", "c"} {
		nc := dial(t, url)
		conns = append(conns, nc)
		nodes = append(nodes, joinOver(t, nc, id, nil))
	}
	other := dial(t, url)
	stray := republished(t, other, nodes[0])
	if stray == nil {
		return // there is no feed
	}
	traffic := func() uint64 { // messages a second that the nodes send and receive
		count := func() (n uint64) {
			for _, nc := range conns {
				n += nc.Stats().InMsgs + nc.Stats().OutMsgs
			}
			return n
		}
		const seconds = 2
		before := count()
		pass(seconds * time.Second)
		return (count() - before) / seconds
	}
	heap := func() uint64 {
		runtime.GC()
		runtime.GC() // the buffers of the NATS server in this process are in a sync.Pool, which survives one collection
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc >> 20
	}
	pass(2 * time.Second) // the nodes have nothing to do any more
	idle, small := traffic(), heap()
	const far = 1_000_000_000_000_000
	for i := range 100 {
		stray.Header.Set(jetstream.SequenceHeader, fmt.Sprint(far+i))
		must(t, other.PublishMsg(stray))
		if i == 0 {
			stray.Data = make([]byte, 500_000)
		}
	}
	must(t, other.Flush())
	pass(time.Second)
	busy, large := traffic(), heap()
	t.Logf("the traffic of three idle nodes went from %d to %d messages a second, their memory from %d to %d MB", idle, busy, small, large)
	if busy > 10*idle+100 {
		t.Errorf("three idle nodes have %d messages a second, had %d", busy, idle)
	}
	if large > small+10 {
		t.Errorf("the nodes keep %d MB of stray messages", large-small)
	}
}

// The NATS server that leads the registry stands still for seven seconds. One second
// after it stopped, a node crashes that was connected to it. Its exit is not proven,
// so the others declare it dead after an election, its lease and 3 seconds.
func TestCrashWhileItsServerStandsStill(t *testing.T) {
	t.Parallel()
	const most = (9 + 12 + 3) * time.Second
	servers := natstest.StartCluster(t, 3).Servers
	must(t, join(t, servers[0].URL(), "first", nil).Leave(t.Context())) // makes the registry
	var took []time.Duration
	for range *rounds {
		i := leader(t, servers)
		watcher := join(t, servers[(i+1)%3].URL(), "watcher", nil)
		nc := dial(t, servers[i].URL(), nats.IgnoreDiscoveredServers())
		awaitAll(t, watcher, joinOver(t, nc, "crashes", nil))
		pass(3 * time.Second) // the two have exchanged messages

		servers[i].Pause()
		resumed := make(chan struct{})
		time.AfterFunc(7*time.Second, func() { servers[i].Resume(); close(resumed) })
		pass(time.Second)
		nc.Close() // the others see what they see of a killed process
		begin := time.Now()
		must(t, watcher.Wait(t.Context(), func(v cluster.View) bool {
			m, _ := v.Member("crashes")
			return m.State == cluster.Offline
		}))
		took = append(took, time.Since(begin).Round(100*time.Millisecond))
		<-resumed
		must(t, watcher.Leave(t.Context()))
	}
	t.Logf("crashes were seen after %v", took)
	if slices.Min(took) > most { // an election may fail once
		natstest.Latef(t, "crashes were seen after %v, %v at most", took, most)
	}
}

// The machine of a NATS server fails: nothing answers, and no connection is closed. (Here, the server stands still.)
// Its clients go to another server before the others can take them for dead.
func TestMachineOfAServerThatFailsLosesNobody(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	watcher, member := join(t, servers[0].URL(), "watcher", nil), joinOver(t, dial(t, servers[1].URL()+","+servers[2].URL(), nats.DontRandomize()), "member", nil)
	awaitAll(t, watcher, member)
	pass(3 * time.Second) // the two have exchanged messages
	servers[1].Pause()
	defer servers[1].Resume()
	pass(20 * time.Second)
	if m, _ := watcher.View().Member("member"); m.State != cluster.Online || m.Incarnation != member.Self().Incarnation {
		t.Errorf("the others see %+v", m)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	must(t, member.SetMetadata(ctx, map[string]string{"works": "yes"}))
}

// leader returns which server leads the registry.
func leader(t *testing.T, servers []*natstest.Server) (i int) {
	t.Helper()
	nc := dial(t, servers[0].URL())
	await(t, "the registry has a leader", func() bool {
		stream := registry(t, nc)
		if stream == nil || stream.Cluster == nil {
			return false
		}
		i = slices.IndexFunc(servers, func(s *natstest.Server) bool { return s.Name() == stream.Cluster.Leader })
		return i >= 0
	})
	return i
}

// Three NATS servers stand behind a load balancer, such as a Kubernetes service. A
// node crashes that was the only one on its server. The others dial the address that
// it had used and find another server there. They still see the crash as soon as
// that of a node which was connected to this server directly.
func TestCrashBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	a, b := join(t, servers[0].URL(), "a", nil), join(t, servers[1].URL(), "b", nil)
	var connections atomic.Int32
	balancer := natstest.NewProxyWith(t, natstest.ProxyConfig{
		Route: func() string { // only the first connection goes to the third server
			if n := connections.Add(1); n > 1 {
				return servers[n%2].URL()
			}
			return servers[2].URL()
		},
	})
	crash := func(url string) time.Duration {
		nc := dial(t, url, nats.IgnoreDiscoveredServers())
		awaitAll(t, a, b, joinOver(t, nc, "c", nil))
		pass(3 * time.Second) // they have exchanged messages with it
		begin := time.Now()
		nc.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, n := range []*cluster.Node{a, b} {
			must(t, n.Wait(ctx, func(v cluster.View) bool {
				m, _ := v.Member("c")
				return m.State == cluster.Offline
			}))
		}
		return time.Since(begin).Round(100 * time.Millisecond)
	}
	balanced, direct := crash(balancer.URL()), crash(servers[2].URL())
	t.Logf("a crash is seen after %v behind a load balancer, after %v without one", balanced, direct)
	if balanced > direct+5*time.Second {
		natstest.Latef(t, "a crash is seen after %v behind a load balancer, after %v without one", balanced, direct)
	}
}
