//go:build long

package story

import (
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// The steps to which the tables refer.
const (
	firstStart = "the previous release starts"
	deployment = "a deployment changes a schedule"
	newCluster = "the candidate starts without data"
)

// runComparedWeek is the story. The candidate is the build to which the service is updated.
func runComparedWeek(f *fleet, candidate build, newSetup func(*testing.T) setup) {
	f.setup = newSetup(f.t)
	schedules := [3]string{1: "@every 24h"} // With one author, no race decides whose declaration is replaced.
	f.adjustSpec = func(index int, spec *serviceSpec) {
		spec.IsCompared = true
		spec.Schedule = schedules[index]
	}
	replacement := copyStops | f.effectOfStop

	f.beginStep(firstStart, allStart)
	f.build = previous
	f.startNewCluster()
	f.serve()

	f.beginStep("a rolling update installs the candidate", replacement)
	f.build = candidate
	f.replaceAll()
	f.serve()

	f.beginStep("a copy restarts", replacement)
	f.replace(0, f.terminate)
	f.serve()

	f.beginStep("nothing happens", 0)
	f.serve()

	f.beginStep("the leader resigns", leaderResigns)
	f.replaceLeader()
	f.serve()

	if f.disruptNATS != nil {
		f.beginStep("NATS elects new leaders or restarts", natsFails)
		traffic := f.beginRound(0, trafficOperations...)
		f.disruptNATS()
		f.awaitCalls(traffic)
		f.awaitEffects(traffic)
		f.serve()
	}

	f.beginStep(deployment, replacement)
	schedules = [3]string{"@every 12h", "@every 12h", "@every 12h"}
	f.replaceAll()
	f.serve()

	f.beginStep("a copy crashes", replacement|copyCrashes)
	f.replace(0, f.kill)
	f.serve()

	f.beginStep("a rollback installs the previous release", replacement)
	f.build = previous
	f.replaceAll()
	f.serve()
	f.tearDown()

	// So far, the previous release has created all streams and consumers.
	f.beginStep(newCluster, allStart)
	f.setup = newSetup(f.t)
	f.build = candidate
	f.startNewCluster()
	f.serve()
	f.tearDown()
}

func TestComparedWeeks(t *testing.T) {
	natstest.Scenario(t)
	programs := map[build]string{
		previous: buildService(t, releasetest.Previous),
		current:  buildService(t, ""),
	}

	for name, newSetup := range map[string]func(*testing.T) setup{
		"standalone": embedOneServer,
		"replicated": embedThreeServers,
		"stock":      startStockServer,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var before, after *journal
			var weeks sync.WaitGroup
			weeks.Go(func() { before = recordWeek(t, programs, previous, newSetup) })
			weeks.Go(func() { after = recordWeek(t, programs, current, newSetup) })
			weeks.Wait()
			if t.Failed() {
				return
			}

			for _, d := range compareWeeks(before, after, changes) {
				if d.reason == "" {
					t.Errorf("unexplained: %v", d)
				} else {
					t.Log(d)
				}
			}
			for _, c := range changes {
				// This keeps the table current, and proves that the comparison detects what the table describes.
				if c.shownBy == name && len(listDifferences(before, after, c.covers)) == 0 {
					t.Errorf("the weeks do not differ in %q, although the table of changes says so", c.pattern)
				}
			}
		})
	}
}

func recordWeek(t *testing.T, programs map[build]string, candidate build, newSetup func(*testing.T) setup) (j *journal) {
	t.Run(string(candidate), func(t *testing.T) {
		f := newFleet(t, programs)
		j = f.journal
		runComparedWeek(f, candidate, newSetup)
	})
	return j
}
