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
	r, err := (&Suite{clients: 4}).measureRound(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.recovery >= recoveryLimit || r.calm.share <= 0 || r.stalled.messages <= 0 {
		t.Errorf("got %+v, want a recovery within %v, and a positive usage", r, recoveryLimit)
	}
}
