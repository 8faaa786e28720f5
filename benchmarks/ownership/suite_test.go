package ownership

import (
	"bytes"
	"slices"
	"testing"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// TestEveryCasePrintsItsLine runs every case once. The figures mean little, but each line must be complete.
func TestEveryCasePrintsItsLine(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	cases := slices.DeleteFunc(s.Cases(), func(name string) bool { return name == caseSpread1k || name == caseSpread10k })
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1, Cases: cases}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range out.Results() {
		got = append(got, r.Case)
		// By chance, the killed node may have had nothing in hand.
		if r.Suite != suiteName || r.Servers != 1 || r.Nodes == 0 || r.Unit == "" || r.Note == "" || r.Ours <= 0 && r.Case != caseWorker {
			t.Errorf("incomplete: %+v", r)
		}
	}
	if !slices.Equal(got, cases) {
		t.Errorf("lines for %v, want %v", got, cases)
	}
}

func TestSpreadPrintsItsLines(t *testing.T) {
	natstest.Slow(t)
	s := &Suite{servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1, Cases: []string{caseSpread1k}}); err != nil {
		t.Fatal(err)
	}
	if got, want := len(out.Results()), len(spreadCases[0].listFigures())-1; got != want { // No server is lost.
		t.Errorf("got %d lines, want %d", got, want)
	}
}

// TestTargetsJudge checks a result on each side of every target.
func TestTargetsJudge(t *testing.T) {
	for _, c := range []struct {
		name      string
		servers   int
		good, bad float64
	}{
		{caseLeaderKilled, 1, 890, 910},
		{caseLeaderKilled, 3, 990, 1010},
		{caseLeaderLeft, 1, 49, 51},
		{caseLeaderLeft, 3, 149, 151},
		{caseLock, 1, 199, 201},
		{caseJoin, 1, 149, 151},
		{caseWorker, 3, 990, 1010},
		{caseConductor, 3, 1190, 1210},
		{caseRate, 1, 8100, 7900},
		{"spread_1k_killed_ms", 1, 1490, 1510},
		{"spread_10k_overlaps", 3, 0, 1},
	} {
		check := func(figure float64) error {
			r := bench.Result{Case: c.name, Servers: c.servers}.Of([]float64{figure}).Beside(peerWrite, []float64{100})
			return bench.Check([]bench.Result{r}, (&Suite{}).Targets())
		}
		if err := check(c.good); err != nil {
			t.Error("a target is met, and Check returns:", err)
		}
		if check(c.bad) == nil {
			t.Errorf("%s of %v misses its target, and Check returns nil", c.name, c.bad)
		}
	}
}
