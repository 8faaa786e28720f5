//go:build long

package loss_test

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// stepJournal gets a line whenever a step returns, in the format of ../released/testdata/steps.
const stepJournal = "steps"

type step struct{ job, name string }

// runStep runs f as a step with a random result, and fails one execution in twenty.
func (s nodeSpec) runStep(ctx context.Context, job, name string, f func(context.Context) error) (string, error) {
	got, err := jobs.Step(ctx, name, func(ctx context.Context) (string, error) {
		if mathrand.IntN(20) == 0 {
			return "", errors.New("busy")
		}
		return strings.Repeat(rand.Text(), 20), f(ctx)
	})
	if err != nil {
		return "", err
	}
	s.record(stepJournal, "got", job, name, got[:26])
	return got[:26], nil
}

func doNothing(context.Context) error { return nil }

// addReleasedStepWorker adds a node that handles the jobs rows and echo, if -release is set.
func (w *world) addReleasedStepWorker() {
	if !*release {
		return
	}
	program := w.buildReleased("../released/testdata/steps")
	n := &node{id: "old", released: true, leave: (*natstest.Child).Terminate}
	n.spawn = func() *natstest.Child {
		return natstest.Spawn(w.t, exec.Command(program, n.id, w.nats.URL(), filepath.Join(w.dir, stepJournal)))
	}
	w.nodes = append(w.nodes, n)
}

// readSteps returns the different results that each step has returned.
func readSteps(w *world) map[step][]string {
	results := map[step][]string{}
	for _, line := range w.readJournal(stepJournal) {
		f := strings.Fields(line)
		if s := (step{f[1], f[2]}); f[0] == "got" && !slices.Contains(results[s], f[3]) {
			results[s] = append(results[s], f[3])
		}
	}
	return results
}

// checkSteps checks that no step has two results. A stalled node may execute a stored step again, but not return from it.
func checkSteps(w *world) {
	steps := readSteps(w)
	for s, results := range steps {
		if len(results) > 1 {
			natstest.Violationf(w.t, "step %v has returned %v", s, results)
		}
	}
	w.logf("steps: %d", len(steps))
}
