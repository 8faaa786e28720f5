//go:build long

package loss_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// injectFaults causes random faults until done reports true, and then waits until all servers and nodes are back.
func (w *world) injectFaults(limit time.Duration, done func() bool) {
	random := dice{rand.New(rand.NewPCG(natstest.Seed(), 1))}
	next := time.Now().Add(time.Second) // The first fault strikes work in progress.
	w.wait("the load is complete", limit, func() bool {
		if time.Now().After(next) {
			// Each fault has its own source, so that skipping it does not change the later ones.
			if fault := (dice{rand.New(rand.NewPCG(random.Uint64(), 0))}); random.IntN(5) == 0 {
				w.breakServer(fault)
			} else {
				w.breakNode(fault)
			}
			next = time.Now().Add(random.seconds(0.1, 1.1))
		}
		return done()
	})
	w.logf("no more faults after %v", w.faults)
	w.wait("the servers are back", formed, func() bool { return !w.down })
	w.awaitNodes("all nodes are back", (*node).isUp)
}

// evictNode pauses a node until it is declared dead, and fails the test if that does not happen. The random faults cannot
// ensure it, because a long pause is rare, and other faults can delay the failure detector until the pause is over.
func (w *world) evictNode() {
	random := rand.New(rand.NewPCG(natstest.Seed(), 2))
	n := w.nodes[random.IntN(len(zones))] // The nodes of the working tree come first.

	time.Sleep(time.Second) // The pause strikes work in progress.
	w.note("paused until declared dead", n.id)
	n.Pause()
	w.wait(n.id+" is declared dead", formed, func() bool { return w.hasMemberEvent(cluster.Lost, n) })

	time.Sleep(time.Second) // The other nodes take over its work.
	n.Resume()
	w.wait(n.id+" learns that it was declared dead", formed, func() bool { return w.hasMemberEvent(cluster.Evicted, n) })
}

type dice struct{ *rand.Rand }

func (d dice) seconds(from, to float64) time.Duration {
	return time.Duration((from + d.Float64()*(to-from)) * float64(time.Second))
}

// breakNode kills, pauses or restarts a node, unless two are already away. Rarely, it kills all nodes.
func (w *world) breakNode(random dice) {
	n := w.nodes[random.IntN(len(w.nodes))]
	running := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.busy })
	if !n.isUp() || len(w.nodes)-len(running) >= 2 {
		return
	}
	switch which := random.IntN(21); {
	case which < 8 || n.Exited():
		w.killNode(n, random.seconds(0, 1))
	case which < 12:
		w.pauseNode(n, "paused briefly", random.seconds(0.3, 2))
	case which < 13:
		w.pauseNode(n, "paused within its lease", random.seconds(7, 9))
	case which < 14:
		// A hung node is declared dead after about 2 s of probes and its lease of 12 s.
		w.pauseNode(n, "paused beyond its lease", random.seconds(16, 20))
	case which < 20:
		w.note("left", n.id)
		n.busy = true
		n.leave(n.Child)
		w.when(n.Done(), func() {
			w.checkNodes()
			n.start()
		})
	default:
		for _, n := range running {
			w.killNode(n, random.seconds(0, 1))
		}
	}
}

func (w *world) killNode(n *node, lasts time.Duration) {
	w.note("killed", n.id)
	n.busy = true
	n.Kill()
	w.after(lasts, n.start)
}

func (w *world) pauseNode(n *node, what string, lasts time.Duration) {
	w.note(what, n.id)
	n.busy = true
	n.Pause()
	w.after(lasts, func() {
		n.Resume()
		n.busy = false
	})
}

// breakServer kills, stops, pauses or partitions a server, unless the previous one is not healthy yet. Otherwise a
// cluster of three could lose two servers.
func (w *world) breakServer(random dice) {
	if w.down || time.Now().Before(w.calmUntil) {
		return
	}
	w.down = true
	s := w.nats.Servers[random.IntN(*servers)]
	lasts := random.seconds(0, 2)
	repair := func() { s.RestartNoWait(w.t) }
	kinds := 5
	if *servers == 1 {
		kinds = 3
	}
	switch which := random.IntN(kinds); which {
	case 0:
		w.note("server killed", s.Name())
		s.Kill()
	case 1:
		w.note("server stopped", s.Name())
		s.Stop(w.t)
	case 2:
		w.note("server paused", s.Name())
		s.Pause()
		lasts, repair = random.seconds(0, 5), s.Resume
	default:
		// The server keeps its clients. The others elect a leader after 4 to 9 s, and stale reads begin then.
		w.note("server partitioned", s.Name())
		lasts, repair = random.seconds(1, 15), w.nats.Partition(s, which == 3)
	}
	w.after(lasts, func() {
		repair()
		healthy := make(chan struct{})
		go func() {
			defer close(healthy)
			s.WaitReady(w.t)
		}()
		w.t.Cleanup(func() { <-healthy })
		w.when(healthy, func() {
			w.down = false
			w.calmUntil = time.Now().Add(random.seconds(0, 4)) // Otherwise, hardly any work could be done.
		})
	})
}

func (w *world) note(what, whom string) {
	w.faults[what]++
	w.logf("%s: %s", whom, what)
}
