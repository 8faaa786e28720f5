package coordination

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	caseContended     = "contended_32"
	caseContendedWait = "contended_longest_wait"

	contendingCallers, contendingNodes = 32, 8
	// contendedSamples stretches a sample, because a call that starves gets its turn as soon as the others stop.
	contendedSamples = 4
)

// contention is the outcome of one sample.
type contention struct {
	rate    float64 // transactions per second
	longest time.Duration
}

// measureContention runs transactions that each change a key of their caller and one that all share.
func measureContention(ctx context.Context, s *side, sample time.Duration) (contention, error) {
	longest := make([]time.Duration, contendingCallers)
	prepare := func(ctx context.Context, s *side, _ int) (operation, error) {
		s.dropClients()
		clients, err := s.connect(ctx, contendingNodes)
		return func(ctx context.Context, i int) error {
			start := time.Now()
			err := clients[i%contendingNodes].transferContended(ctx, keyOf(i), "total")
			longest[i] = max(longest[i], time.Since(start))
			return err
		}, err
	}

	rate, err := measureRate(ctx, s, prepare, contendingCallers, contendedSamples*sample)
	return contention{rate: rate, longest: slices.Max(longest)}, err
}

func (s *Suite) measureContendedRate(ctx context.Context, side *side) (float64, error) {
	c, err := measureContention(ctx, side, s.sample)
	return c.rate, err
}

func (s *Suite) measureContendedWait(ctx context.Context, side *side) (float64, error) {
	c, err := measureContention(ctx, side, s.sample)
	return c.longest.Seconds(), err
}

// Targets implements bench.Suite.
func (*Suite) Targets() []bench.Target {
	return []bench.Target{
		{
			Case: caseContended, Says: "at least 0.8 of etcd's STM",
			Applies: func(r bench.Result) bool { return r.Servers == 3 },
			Met:     func(r bench.Result) bool { return r.Ratio != nil && *r.Ratio >= 0.8 },
		},
		{
			Case: caseContendedWait, Says: "at most 2 s in every round",
			Met: func(r bench.Result) bool { return r.Max <= 2 },
		},
	}
}
