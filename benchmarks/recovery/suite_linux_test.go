package recovery

import (
	"testing"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

func TestSmallClusterRecovers(t *testing.T) {
	natstest.Scenario(t)
	for _, name := range []string{caseStall, caseBusy, caseTrickle} {
		t.Run(name, func(t *testing.T) {
			rounds, err := scenario{name: name, size: 4}.measureStalls(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			if r := rounds[0]; r.recovery >= recoveryLimit || r.calm.share <= 0 || r.stalled.messages <= 0 {
				t.Errorf("got %+v, want a recovery within %v, and a positive usage", r, recoveryLimit)
			}
			if e := rounds[0].entries; name == caseTrickle && (e.idle <= 0 || e.trickle <= e.idle) {
				t.Errorf("got the Raft entries %+v, want some when idle, and more in a trickle", e)
			}
		})
	}
}
