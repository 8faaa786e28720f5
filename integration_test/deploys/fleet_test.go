//go:build long

package deploys_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// fleet runs the processes of a service, and enters their runs and absences in a ledger.
type fleet struct {
	t         *testing.T
	book      *ledger
	processes map[string]*natstest.Child
}

func newFleet(t *testing.T, book *ledger) *fleet {
	t.Helper()
	return &fleet{t: t, book: book, processes: map[string]*natstest.Child{}}
}

// launch starts a process, and does not wait for it to join.
func (f *fleet) launch(spec serviceSpec) {
	cmd := natstest.Role(spec)
	cmd.Stderr = f.t.Output()
	f.processes[spec.ID] = natstest.SpawnJSON(f.t, cmd, func(r run) { f.book.record(spec.ID, r) })
}

func (f *fleet) awaitJoins() {
	for _, p := range f.processes {
		p.Await("joined")
	}
}

// replace stops a process gracefully, and waits until its successor has joined.
func (f *fleet) replace(deploy int, spec serviceSpec) {
	f.t.Helper()
	began := time.Now()
	f.processes[spec.ID].Terminate()
	if err := f.processes[spec.ID].Wait(); err != nil {
		f.t.Errorf("deploy %d: %s exited with %v, want success", deploy, spec.ID, err)
	}

	exited := time.Now()
	spec.IsReturning = true
	f.launch(spec)
	f.processes[spec.ID].Await("joined")
	f.book.recordAbsence(spec.ID, absence{exited, time.Now()})

	f.t.Logf("%s deploy %d: %s stopped in %.1f s and started in %.1f s",
		began.Format(timeLayout), deploy, spec.ID, exited.Sub(began).Seconds(), time.Since(exited).Seconds())
}
