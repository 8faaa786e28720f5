package events

import (
	"bytes"
	"testing"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// TestCases runs every case with few events. The figures mean little, but the lines must be complete.
func TestCases(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{groups: 2, members: 1, events: 100, servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1}); err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Results() {
		if r.Suite != suiteName || r.Unit == "" || r.Ours <= 0 || r.Ratio == nil {
			t.Errorf("incomplete: %+v", r)
		}
	}
	if want := 2 * 2 * len(scenarios); len(out.Results()) != want { // two servers and two peers
		t.Errorf("%d lines, want %d", len(out.Results()), want)
	}
}
