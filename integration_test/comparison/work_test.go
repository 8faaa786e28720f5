//go:build long

package comparison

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
	f.lastID++
	r := round{fmt.Sprint("round", f.lastID), sender, operations}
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
			for i := range f.environments {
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
	for _, i := range f.listRunning() {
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
	f.command(0, "diagnose")
	if f.countInStep("finding dead_new") == 0 {
		f.t.Errorf("%s: the findings lack dead_new, although there are new dead letters", f.step)
	}
	f.settle()
}
