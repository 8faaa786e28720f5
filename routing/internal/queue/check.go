package queue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// Check returns an error if one of the node's consumers is missing or the server ignores or refuses its pull requests.
func (q *Queue) Check(ctx context.Context) error { return checkPullers(ctx, q.listPullers()) }

// Recheck is Check for periodic use. A consumer that serves pull requests evidently exists, so Recheck looks up only one
// of those, which shows whether this node still has its permissions. The streams take turns while the checks succeed.
func (q *Queue) Recheck(ctx context.Context) error {
	var chosen, samples []*puller
	isSampled := map[string]bool{}
	for _, p := range q.listPullers() {
		switch {
		case !p.health.isServed() || p.health.findRefusal() != nil:
			chosen = append(chosen, p)
		case !isSampled[p.stream]:
			isSampled[p.stream] = true
			samples = append(samples, p)
		}
	}
	if len(samples) > 0 {
		chosen = append(chosen, samples[q.recheckTurn.Load()%uint32(len(samples))])
	}

	err := checkPullers(ctx, chosen)
	if err == nil {
		q.recheckTurn.Add(1)
	}
	return err
}

func (q *Queue) listPullers() []*puller {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.pullers)
}

func checkPullers(ctx context.Context, pullers []*puller) error {
	return forEachConcurrently(pullers, func(p *puller) error {
		_, err := p.fetchInfo(ctx)
		if err == nil && p.health.isSilent() {
			err = fmt.Errorf("consumer %s of %s: NATS does not answer pull requests", p.name(), p.stream)
		}
		return cmp.Or(err, p.health.findRefusal())
	})
}
