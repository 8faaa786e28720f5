//go:build long

package story

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

var (
	// trafficOperations also run while a copy or a server stops.
	trafficOperations = []string{
		"queue", "key", "lane", "delay", "retry", "broadcast", "topic", "event", "call", "job", "state", "lock",
		"missing-job", "missing-key",
	}
	allOperations = slices.Concat(trafficOperations, []string{"gather", "schedule", "saga", "poison", "refusal", "misspelling"})
)

const succeeded = "attempt 1 returned <nil>"

// lastEffects has the last event of each operation that continues after its call has returned.
var lastEffects = map[string]string{
	"queue":    succeeded,
	"key":      succeeded,
	"lane":     succeeded,
	"delay":    succeeded,
	"hold":     succeeded,
	"event":    succeeded,
	"call":     succeeded,
	"job":      succeeded,
	"saga":     succeeded,
	"schedule": succeeded,
	"retry":    "attempt 2 returned <nil>",
	"topic":    "followed",
	"state":    "watched 1",
}

// A round is a set of operations that one copy performs concurrently, with the same ID.
type round struct {
	id         string
	sender     int
	operations []string
}

func (f *fleet) beginRound(sender int, operations ...string) round {
	r := round{"round" + f.newID(), sender, operations}
	f.running[sender].Send("perform " + r.id + " " + strings.Join(operations, " "))
	return r
}

func (f *fleet) awaitCalls(r round) { f.running[r.sender].Await("done perform") }

func (f *fleet) awaitEffects(r round) {
	for _, operation := range r.operations {
		if text, ok := lastEffects[operation]; ok {
			f.awaitEvent(event{Operation: operation, ID: r.id, Text: text})
		}
		if operation == "broadcast" || operation == "gather" {
			for i := range f.copies {
				f.awaitEvent(event{Operation: operation, ID: r.id + "@" + nodeID(i), Text: succeeded})
			}
		}
	}
}

func (f *fleet) awaitEvent(e event) {
	f.await(fmt.Sprintf("%+v", e), func() bool { return f.hasSeen(e) })
}

// serve lets each copy use every feature, and then records the balance and the findings.
func (f *fleet) serve() {
	f.settle()

	var rounds []round
	for i := range f.copies {
		rounds = append(rounds, f.beginRound(i, allOperations...))
	}
	for _, r := range rounds {
		f.awaitCalls(r)
		f.awaitEffects(r)
	}
	f.await("the dead letters are stored", func() bool {
		return f.countInStep("WARN a message is a dead letter") >= len(rounds)
	})

	time.Sleep(2 * time.Second) // A needless call of a hook follows within a tick of the node, and nothing announces it.
	f.awaitCalls(f.beginRound(0, "balance"))
	f.running[0].command("diagnose")
	if f.countInStep("finding dead_new") == 0 {
		f.t.Errorf("%s: the findings lack dead_new, although there are new dead letters", f.step)
	}
	f.settle()
}

// startNewCluster starts all copies, and waits for the call of OnMissedBroadcasts that follows a node's first Join.
func (f *fleet) startNewCluster() {
	for i := range f.copies {
		f.start(i)
	}
	f.settle()
	f.await("each new node calls OnMissedBroadcasts", func() bool {
		return f.countInStep("hook OnMissedBroadcasts") >= len(f.running)
	})
}

// tearDown collects the counters of all copies, and kills them.
func (f *fleet) tearDown() {
	for _, p := range f.listRunning() {
		p.command("count")
	}

	f.beginStep(teardown, 0)
	for i := range f.copies {
		f.remove(i).Kill()
	}
}

// replace stops a copy while it runs a handler and another copy sends work, and starts it again.
func (f *fleet) replace(index int, stop func(*process)) {
	held := f.beginRound(index, "hold")
	f.awaitEvent(event{Operation: "hold", ID: held.id, Text: "started"})
	f.awaitCalls(held)
	rounds := []round{held}

	p := f.remove(index)
	stop(p)
	if neighbor := (index + 1) % f.copies; neighbor != index {
		traffic := f.beginRound(neighbor, trafficOperations...)
		f.awaitCalls(traffic)
		rounds = append(rounds, traffic)
	}
	f.awaitExit(p)
	f.settle()
	if index == 0 && len(f.running) > 0 { // Once per step is enough, because it waits for an absent server.
		f.running[1].command("inspect")
	}

	f.start(index)
	f.settle()
	for _, r := range rounds {
		f.awaitEffects(r)
	}
}

func (f *fleet) replaceAll() {
	for i := range f.copies {
		f.replace(i, f.terminate)
	}
}

// replaceLeader makes the leader function of the service return.
func (f *fleet) replaceLeader() {
	leader := f.findLastReporter("leader started")
	for _, p := range f.listRunning() {
		if p.name == leader {
			p.command("resign")
		}
	}
	f.await("a new leader starts", func() bool { return f.countInStep("leader started") > 0 })
}

// settle waits until the members, the sessions, the tasks and the leader of each copy agree with the running copies.
func (f *fleet) settle() {
	var nodes []string
	for _, p := range f.listRunning() {
		nodes = append(nodes, p.name)
	}
	for _, p := range f.listRunning() {
		p.command("settle", nodes...)
	}
}

// await has a timeout that only ends a week that hangs. The benchmarks measure how long a failover takes.
func (f *fleet) await(what string, isDone func() bool) {
	const timeout = 3 * time.Minute
	for start := time.Now(); !isDone(); {
		if time.Since(start) > timeout {
			f.t.Fatalf("%s: not within %v: %s", f.step, timeout, what)
		}
		time.Sleep(20 * time.Millisecond) // The journal is polled.
	}
}
