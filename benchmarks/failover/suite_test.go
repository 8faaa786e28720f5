package failover

import (
	"testing"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

func TestEverySetupHasARow(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{}
	out := bench.NewPrinter(t.Output(), false)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 2}); err != nil {
		t.Fatal(err)
	}
	if got := len(out.Results()); got != len(s.Cases()) {
		t.Errorf("%d rows for %v", got, s.Cases())
	}
	least := map[string]float64{caseStock: 6, caseEtcd: 6} // These setups must wait for a lease of 12 s.
	for _, r := range out.Results() {
		if r.Samples != 2 || r.Min <= least[r.Case] {
			t.Errorf("implausible: %+v", r)
		}
	}
}

func TestRowHasTheMedianAndTheWorstKill(t *testing.T) {
	got := summarize(caseStock, samples{leader: []float64{9, 1, 2}, work: []float64{4, 8, 3}}).Note
	if want := "next leader 2.00 s, worst 9.00 s; work handled again 4.00 s, worst 8.00 s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
