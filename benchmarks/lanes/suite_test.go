package lanes

import (
	"bytes"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// TestCases runs every case with a small backlog. The figures mean little, but the lines must be complete.
func TestCases(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{backlog: 10_000, window: time.Second, servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1}); err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Results() {
		if r.Suite != suiteName || r.Servers != 1 || r.Unit == "" || r.Note == "" || r.Samples == 0 {
			t.Errorf("incomplete: %+v", r)
		}
	}
	if len(out.Results()) != len(s.Cases()) {
		t.Errorf("%d lines", len(out.Results()))
	}
}
