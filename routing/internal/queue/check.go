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
// of those per stream, which shows whether this node still has its permissions.
func (q *Queue) Recheck(ctx context.Context) error {
	var chosen []*puller
	isCovered := map[string]bool{}
	for _, p := range q.listPullers() {
		isServed := p.unanswered.Load() == 0 && !p.isRepairing.Load()
		if !isServed || !isCovered[p.stream] {
			chosen = append(chosen, p)
		}
		isCovered[p.stream] = true
	}
	return checkPullers(ctx, chosen)
}

func (q *Queue) listPullers() []*puller {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clone(q.pullers)
}

func checkPullers(ctx context.Context, pullers []*puller) error {
	return forEachConcurrently(pullers, func(p *puller) error {
		_, err := p.fetchInfo(ctx)
		if err == nil && p.unanswered.Load() > 1 {
			err = fmt.Errorf("consumer %s of %s: NATS does not answer pull requests", p.name(), p.stream)
		}
		return cmp.Or(err, p.refusals.check())
	})
}
