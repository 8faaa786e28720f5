package workflows

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// runTiny runs cases at a tiny size, and returns their results and what the suite said about skipped peers.
func runTiny(t *testing.T, temporal string, cases ...string) (results map[string][]bench.Result, skipped string) {
	t.Helper()
	natstest.Scenario(t)
	var progress strings.Builder
	s := &Suite{
		Progress: &progress, temporal: temporal, sample: sampleSize{workflows: 3, signals: 2},
	}
	out := bench.NewPrinter(io.Discard, true)
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1, Cases: cases}); err != nil {
		t.Fatal(err)
	}
	results = map[string][]bench.Result{}
	for _, r := range out.Results() {
		results[r.Case] = append(results[r.Case], r)
	}
	return results, progress.String()
}

// TestEveryTargetHasAResult needs all servers. The figures mean little, but the lines must be complete.
func TestEveryTargetHasAResult(t *testing.T) {
	results, skipped := runTiny(t, "temporal")
	if skipped != "" {
		t.Fatalf("this test needs all servers:\n%s", skipped)
	}
	for _, target := range new(Suite).Targets() {
		var peers []string
		for _, r := range results[target.Case] {
			if peers = append(peers, r.Peer); r.Unit == "" || r.Note == "" || r.Theirs == nil {
				t.Errorf("%s is incomplete: %+v", target.Case, r)
			}
		}
		if !slices.Equal(peers, []string{"dbos", "temporal", "dbos tuned", "temporal tuned"}) {
			t.Errorf("%s has results for %q", target.Case, peers)
		}
	}
}

func TestMissingServerIsSkipped(t *testing.T) {
	results, skipped := runTiny(t, "missing-program", caseThroughput)
	if want := "workflows: without temporal: there is no missing-program: "; !strings.Contains(skipped, want) {
		t.Errorf("the suite said %q, want %q in it", skipped, want)
	}
	rows := results[caseThroughput]
	if len(rows) != 2 || slices.ContainsFunc(rows, func(r bench.Result) bool { return r.Ours <= 0 || strings.HasPrefix(r.Peer, "temporal") }) {
		t.Errorf("the results are %+v, want one for each configuration of Catga, and none for Temporal", rows)
	}
}
