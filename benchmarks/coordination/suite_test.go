package coordination

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

func TestBothSidesHaveAFigure(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{sample: 100 * time.Millisecond, servers: func() int { return 1 }}
	out := bench.NewPrinter(&bytes.Buffer{}, true)
	cases := []string{
		"read_1", "swap_1", "transaction_1", "shared_read_1", "watch_1", "lock_1", "handover_2", "page_1",
		caseContended, "fair_far_share", "fair_most_waited", "restart",
	}
	if err := s.Run(t.Context(), out, bench.Options{Rounds: 1, Cases: cases}); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range out.Results() {
		if got = append(got, r.Case); r.Ours <= 0 || r.Theirs == nil || *r.Theirs <= 0 {
			t.Errorf("incomplete: %+v", r)
		}
	}
	if !slices.Equal(got, cases) {
		t.Errorf("lines for %v, want %v", got, cases)
	}
}

func TestFairnessShowsAStarvedContender(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	turns := []turn{{false, at(0), at(1)}, {false, at(2), at(3)}, {false, at(4), at(5)}, {true, at(2), at(7)}}
	if share, waited := computeFarShare(turns), computeMostWaited(turns); share != 25 || waited != 2 {
		t.Errorf("a share of %v %% and a wait of %v turns, want 25 and 2", share, waited)
	}
}
