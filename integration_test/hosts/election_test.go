//go:build hosts && linux

package hosts

import (
	"cmp"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

var electionTimeout = flag.Duration("election-timeout", 0, "the election timeout under load; 0 is the default")

// loadLimit only ends a test that hangs.
const loadLimit = 3 * time.Minute

// slowElectionLimit is how long after the cut a disk that is too slow for elections recovers.
const slowElectionLimit = time.Minute

// load is a condition that can make a healthy server look silent.
type load struct {
	name          string
	work          time.Duration // of each handler
	hasHalfCore   bool
	syncDelay     time.Duration
	delay         time.Duration // in each direction
	clients       int
	leaderTimeout time.Duration // of the server that is cut off
}

// outlastsElections reports whether the six syncs of an election exceed the default timeout. It then succeeds only by chance.
func (c load) outlastsElections() bool { return 6*c.syncDelay > 1500*time.Millisecond }

var loads = []load{
	{name: "saturated_handlers", work: 2 * time.Second},
	{name: "half_a_core", hasHalfCore: true, work: 100 * time.Millisecond},
	{name: "slow_syncs", syncDelay: 300 * time.Millisecond},
	{name: "distant_servers", delay: 50 * time.Millisecond},
	{name: "many_clients", clients: 100},
	{name: "mixed_timeouts", leaderTimeout: wire.StockElectionTimeout},
}

// Under each load, the leader of the members and of a state store is cut off. No terms overlap, no read is old, no message
// or increment is lost, and the cluster recovers.
func TestElectionTimeoutUnderLoad(t *testing.T) {
	natstest.Slow(t)
	for _, c := range loads {
		t.Run(c.name, func(t *testing.T) {
			result := c.cutOffLeader(t)
			t.Logf("the next term began after %v", result.failover)

			if result.lostEarly > 0 {
				natstest.Latef(t, "%d locks were lost before any fault, want none", result.lostEarly)
			}
			// Whether many clients outlast an election depends on the number of cores, so only the benchmark reports it.
			if c.clients == 0 && result.lostLocks > result.lostEarly {
				natstest.Latef(t, "%d locks were not renewed during the election, want none", result.lostLocks-result.lostEarly)
			}
		})
	}
}

// BenchmarkElectionTimeoutUnderLoad measures whether this machine has the capacity for each load.
func BenchmarkElectionTimeoutUnderLoad(b *testing.B) {
	for _, c := range loads {
		b.Run(c.name, func(b *testing.B) {
			var sum disruption
			for b.Loop() {
				result := c.cutOffLeader(b)
				sum.failover += result.failover
				sum.lostLocks += result.lostLocks
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(sum.failover.Seconds()/float64(b.N), "failover-s/op")
			b.ReportMetric(float64(sum.lostLocks)/float64(b.N), "lost-locks/op")
		})
	}
}

// disruption is the cost of a load and of the cut.
type disruption struct {
	failover  time.Duration // from the cut until the next term of the leader's lock
	lostLocks int           // the terms that ended although the cut does not explain it
	lostEarly int           // those of them that ended before the cut
}

// cutOffLeader runs the scenario, and checks the guarantees that hold on any machine.
func (c load) cutOffLeader(t testing.TB) (result disruption) {
	l := newNetwork(t, 3, min(c.clients, 1))
	endLoad := c.start(l)
	defer endLoad()
	defer func() {
		history, _ := l.since(0)
		history = slices.SortedStableFunc(slices.Values(history), func(a, b entry) int { return a.At.Compare(b.At) })
		result.lostLocks, result.lostEarly = c.checkTerms(t, history, l.hosts[0].name)
		checkCounter(t, history)
	}()

	leader := l.hosts[0]
	for _, h := range l.hosts[1:3] {
		l.ask(h, "lock "+leader.name, obeyed)
	}
	l.pause(cmp.Or(*long, 30*time.Second))

	l.ask(leader, "lead "+wire.Cluster(clusterName).Stream(wire.Members), obeyed)
	l.ask(leader, "lead "+wire.Cluster(clusterName).StateBucket(counterStore).Stream(), obeyed)
	l.awaitSince(l.now(), "a read at the leader", loadLimit, func(e entry) bool { return e.What == read && e.Node == leader.name })
	from, cut := l.now(), time.Now()
	l.cut(leader)
	if c.outlastsElections() {
		defer time.AfterFunc(slowElectionLimit, endLoad).Stop()
	}
	next := l.awaitSince(from, "the next term", loadLimit, func(e entry) bool { return e.What == acquired && e.ID == leader.name })
	result.failover = next.At.Sub(cut)
	l.awaitSince(l.now(), "a write without the leader", loadLimit, func(e entry) bool { return e.What == wrote })
	l.heal(leader)
	for _, h := range l.hosts {
		l.ask(h, "quiet", obeyed)
	}
	l.awaitHandled()
	return result
}

// start returns once all copies hold their locks, and send under the load.
func (c load) start(l *lab) (stop func()) {
	for i, h := range l.hosts {
		spec := loadedCopy{
			ID: h.name, IP: h.ip.String(), Dir: h.dir, Servers: l.serverIPs(),
			ElectionTimeout: *electionTimeout, Work: c.work, SendEvery: max(100*time.Millisecond, 4*c.syncDelay),
		}
		if i == 0 {
			spec.ElectionTimeout = cmp.Or(c.leaderTimeout, spec.ElectionTimeout)
		}
		if !h.isServer() {
			spec.Clients, spec.SendEvery = c.clients, time.Second
			l.await("the servers", loadLimit, func(e entry) bool { return e.What == acquired })
		}
		for _, other := range l.hosts {
			l.lan.set(link{h.port, other.port}, rule{delay: c.delay})
		}
		var wrapper []string
		if c.hasHalfCore {
			wrapper = []string{"env", "GOMAXPROCS=1"}
		}
		h.startRole(spec, wrapper...)
	}
	for _, h := range l.hosts {
		l.await(h.name+" to hold its lock", loadLimit, func(e entry) bool { return e.What == acquired && e.Node == h.name })
	}
	for _, h := range l.hosts {
		l.ask(h, "send", obeyed)
	}
	done := make(chan struct{})
	var throttles sync.WaitGroup
	for _, h := range l.hosts {
		if c.syncDelay > 0 {
			strace := delaySyncs(l.t, h.running(), c.syncDelay)
			throttles.Go(func() {
				<-done
				if strace.Exited() {
					l.t.Errorf("strace has exited early: %v", strace.Wait())
				}
				strace.Kill()
			})
		}
		if c.hasHalfCore {
			throttles.Go(func() { throttle(h.running(), done) })
		}
	}
	return sync.OnceFunc(func() {
		close(done)
		throttles.Wait()
	})
}

// delaySyncs slows down a running process. Its start would not finish, because creating a stream takes several syncs.
//
// nats-server replaces a small file, such as a vote, with an O_SYNC write, a rename and an fsync of the directory. strace cannot
// select writes by the flags of their file, so it delays the rename in place of the write. That also delays the few other renames.
func delaySyncs(t testing.TB, p *natstest.Child, delay time.Duration) (strace *natstest.Child) {
	const calls = "fsync,fdatasync,/^rename"
	return natstest.Spawn(t, exec.Command("strace", "-f", "-qq", "-p", fmt.Sprint(p.PID()), "-o", "/dev/null",
		"-e", "trace="+calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds())))
}

// throttle stops a process for half of every 100 ms, as the CPU limit of a container does to one that is busy.
func throttle(p *natstest.Child, done <-chan struct{}) {
	const slice = 50 * time.Millisecond
	for {
		select {
		case <-done:
			return
		case <-time.After(slice):
		}
		p.Pause()
		time.Sleep(slice) // The process has used up its quota.
		p.Resume()
	}
}

// awaitHandled waits until every message that has been stored so far is handled.
func (l *lab) awaitHandled() {
	history, _ := l.since(0)
	counts := map[what]int{}
	pending := map[string]bool{}
	for _, e := range history {
		counts[e.What]++
		if e.What == stored {
			pending[e.ID] = true
		}
	}
	l.t.Logf("history: %v", counts)
	if len(pending) == 0 {
		l.t.Fatal("no message was stored")
	}
	l.await("all stored messages to be handled", loadLimit, func(e entry) bool {
		if e.What == handled {
			delete(pending, e.ID)
		}
		return len(pending) == 0
	})
}

// checkTerms fails if terms overlap, and counts those that end needlessly. The cut explains the end of the victim's terms,
// and of all terms if the load keeps the others from electing a leader.
func (c load) checkTerms(t testing.TB, history []entry, victim string) (lost, lostEarly int) {
	holders := map[string]string{}
	var cut time.Time
	for _, e := range history {
		switch e.What {
		case harmed:
			cut = e.At
		case acquired:
			if holders[e.ID] != "" {
				natstest.Violationf(t, "%s acquired lock %s at %s while %s held it", e.Node, e.ID, clock(e.At), holders[e.ID])
			}
			holders[e.ID] = e.Node
		case released:
			delete(holders, e.ID)
			switch {
			case cut.IsZero():
				lost++
				lostEarly++
				t.Logf("%s lost lock %s at %s, before any fault: %s", e.Node, e.ID, clock(e.At), e.Text)
			case e.Node != victim && !c.outlastsElections():
				lost++
				t.Logf("%s lost lock %s %v after %s was cut off: %s", e.Node, e.ID, e.At.Sub(cut), victim, e.Text)
			default:
				t.Logf("%s lost lock %s %v after the cut", e.Node, e.ID, e.At.Sub(cut))
			}
		default:
		}
	}
	return lost, lostEarly
}

func checkCounter(t testing.TB, history []entry) {
	var latest uint64
	isWritten := map[uint64]bool{}
	for _, e := range history {
		switch value := e.Incarnation; {
		case e.What == wrote && isWritten[value]:
			natstest.Violationf(t, "two increments have resulted in %d", value)
		case e.What == wrote:
			isWritten[value] = true
			latest = max(latest, value)
		case e.What == read && value < latest:
			natstest.Violationf(t, "%s read %d at %s, after %d was written", e.Node, value, clock(e.At), latest)
		}
	}
}
