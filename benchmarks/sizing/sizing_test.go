package sizing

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

// The figures mean little at this size, but every case must print a complete line.
func TestAllCases(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{count: 1000, rate: 10_000, bucketMiB: 1, servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1}); err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Results() {
		if r.Suite != suiteName || r.Unit == "" || r.Note == "" || r.Ours <= 0 {
			t.Errorf("incomplete: %+v", r)
		}
	}
	if got, want := len(out.Results()), len(s.Cases()); got != want {
		t.Errorf("%d lines, want %d", got, want)
	}
}
