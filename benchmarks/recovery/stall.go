package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

const (
	calmTime  = 6 * time.Second
	stallTime = 16 * time.Second // It exceeds the lease, so every term ends.
	headroom  = 2
	// recoveryLimit is when a cluster counts as staying down.
	recoveryLimit = 50 * time.Second
)

type round struct {
	calm, stalled usage
	entries       raftRates
	recovery      time.Duration
}

// measureStalls starts a cluster, and stalls it until it has had the given number of rounds or stays down.
func (c scenario) measureStalls(ctx context.Context, rounds int) (all []round, _ error) {
	var s system = &fleet{scenario: c}
	if c.name == caseEtcd {
		s = &etcdFleet{nodes: c.size}
	}
	defer s.close()
	if err := startSystem(ctx, s); err != nil {
		return nil, err
	}

	for range rounds {
		r, err := c.measureRound(ctx, s)
		all = append(all, r)
		if err == nil { // A row takes many minutes.
			fmt.Fprintf(os.Stderr, "%s: a round has ended %.1f s after its stall (%.2f cores when calm)\n", c.name, r.recovery.Seconds(), r.calm.cores)
		}
		if err != nil || r.recovery >= recoveryLimit {
			return all, err
		}
	}
	return all, nil
}

func startSystem(ctx context.Context, s system) error {
	ctx, cancel := context.WithTimeout(ctx, 2*startTimeout)
	defer cancel()
	return s.start(ctx)
}

func (c scenario) measureRound(ctx context.Context, s system) (r round, err error) {
	if f, ok := s.(*fleet); ok && c.name == caseTrickle {
		r.calm, r.entries, err = f.measureTrickle(ctx)
	} else {
		natsio.Sleep(ctx, calmTime/2)
		r.calm, err = measureUsage(ctx, s, calmTime)
	}
	if err != nil {
		return r, err
	}

	r.stalled, err = stallMajority(ctx, s)
	if err != nil {
		return r, err
	}

	r.recovery, err = c.measureRecovery(ctx, s, r.calm)
	return r, errors.Join(err, ctx.Err())
}

// stallMajority returns the usage in the second half of the stall.
func stallMajority(ctx context.Context, s system) (usage, error) {
	a, b := s.listServers()[1], s.listServers()[2]
	if err := errors.Join(a.Stop(), b.Stop()); err != nil {
		return usage{}, err
	}

	natsio.Sleep(ctx, stallTime/2)
	u, err := measureUsage(ctx, s, stallTime/2)
	return u, errors.Join(err, a.Resume(), b.Resume())
}

func (c scenario) measureRecovery(ctx context.Context, s system, calm usage) (time.Duration, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)

	errs := make([]error, servers)
	var throttles sync.WaitGroup
	if c.name == caseStall {
		for i, p := range s.listServers() {
			throttles.Go(func() { errs[i] = throttle(ctx, p, headroom*calm.share) })
		}
	}

	err := s.awaitRecovery(ctx)
	took := time.Since(began)
	cancel()
	throttles.Wait()

	if !errors.Is(err, context.DeadlineExceeded) {
		errs = append(errs, err)
	}
	return took, errors.Join(errs...)
}
