package workflows

import (
	"io"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// TestEveryTargetHasAResult runs all cases at a tiny size. The figures mean little, but the lines must be complete.
func TestEveryTargetHasAResult(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{sleepers: 20, steps: 20, children: 20, idle: 200 * time.Millisecond, servers: func() int { return 1 }}
	out := bench.NewPrinter(io.Discard, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 2}); err != nil {
		t.Fatal(err)
	}
	results := map[string]bench.Result{}
	for _, r := range out.Results() {
		results[r.Case] = r
	}
	for _, target := range s.Targets() {
		if r := results[target.Case]; r.Unit == "" || r.Note == "" || r.Theirs == nil {
			t.Errorf("%s is incomplete: %+v", target.Case, r)
		}
	}
}
