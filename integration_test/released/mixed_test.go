//go:build long

package released_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// TestEitherVersionDispatches runs keys, lanes, events, workflows, sagas and coalesced jobs on one node of the previous
// release and one of the working tree. The cluster is started twice with the versions swapped, so that each version gets
// each dispatcher.
func TestEitherVersionDispatches(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	type duty struct{ lock, version string }
	seen := map[duty]bool{}
	for _, versions := range []map[string]*version{{"a": previous, "b": current}, {"a": current, "b": previous}} {
		url := startServer(t, must(t, versions["a"].program))
		join := func(id string) *process {
			p := start(t, must(t, versions[id].program), spec{ID: id, URL: url, API: previous.api})
			p.await(t, "joined")
			return p
		}
		a := join("a")
		prepareRollback(t, url)
		b := join("b")
		takeTurns(t, a, b)
		for _, e := range a.log {
			if e.What == "holder" {
				lock := strings.TrimRight(e.Kind, "0123456789") // Any partition of the keys will do.
				seen[duty{lock, versions[e.Text].commit}] = true
			}
		}
		a.kill()
		b.kill()
	}
	for _, lock := range []string{"catga.keys.", "catga.lanes.render", "catga.group.billing", "catga.group.import.ORDERS"} {
		if !seen[duty{lock, previous.commit}] || !seen[duty{lock, current.commit}] {
			t.Errorf("the test did not make both versions hold %s: %v", lock, seen)
		}
	}
}

// takeTurns lets one node send while only the other one works, and then swaps them. Each dispatcher therefore gives
// messages to a worker of the other version, and each version resumes the workflows that the other has suspended.
func takeTurns(t *testing.T, a, b *process) {
	t.Helper()
	const rounds = 2
	sender, worker := a, b
	for round := 0; ; round++ {
		sender.run(t, "idle")
		worker.run(t, "work")
		if round > 0 {
			sender.run(t, "resume", fmt.Sprint(round-1), sender.id)
		}
		if round == rounds {
			return
		}
		sender.run(t, "round", fmt.Sprint(round))
		sender.run(t, "suspend", fmt.Sprint(round))
		var want []task
		for _, kind := range dispatched {
			want = append(want, task{worker.id, kind, fmt.Sprint("flaky ", round)}, task{worker.id, kind, fmt.Sprint("behind flaky ", round)})
			for i := range messages {
				want = append(want, task{worker.id, kind, fmt.Sprint(round*messages + i)})
			}
		}
		handled(t, want, a, b)
		a.run(t, "dispatchers")
		sender, worker = worker, sender
	}
}
