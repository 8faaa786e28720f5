package ownership

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// measureLead measures failover by repeatedly stopping the leader.
func (r *run) measureLead(ctx context.Context) error {
	if !r.opts.Wants(caseLeaderKilled) && !r.opts.Wants(caseLeaderLeft) {
		return nil
	}
	f, err := r.newFleet(ctx, true)
	if err != nil {
		return err
	}
	defer f.close()
	leader, _, err := f.change(ctx, "")
	if err != nil {
		return err
	}
	for _, c := range []struct {
		name, note string
		end        func(*node) error
	}{
		{caseLeaderKilled, "from SIGKILL until the next leader's function starts", func(n *node) error { f.kill(n); return nil }},
		{caseLeaderLeft, "from Leave until the next leader's function starts", f.leave},
	} {
		if !r.opts.Wants(c.name) {
			continue
		}
		var took []float64
		for range r.rounds(10) {
			// A random delay keeps the kills out of phase with the probes of the failure detector.
			if err := pause(ctx, time.Second/2+rand.N(time.Second/2)); err != nil {
				return err
			}
			n, err := f.node(leader)
			if err != nil {
				return err
			}
			if err := c.end(n); err != nil {
				return err
			}
			var d time.Duration
			if leader, d, err = f.change(ctx, leader); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			took = append(took, ms(d))
			if _, err := f.start(n.server); err != nil {
				return err
			}
			if err := f.complete(ctx); err != nil {
				return err
			}
		}
		r.print(bench.Result{Case: c.name, Nodes: len(f.nodes), Unit: "ms", LowerIsBetter: true, Note: c.note}.Of(took))
	}
	return nil
}

// change waits for a new leader and returns the time since the previous one stopped. Events of different nodes may
// arrive in any order.
func (f *fleet) change(ctx context.Context, last string) (leader string, took time.Duration, err error) {
	var ended, began time.Time
	for began.IsZero() || ended.IsZero() && last != "" {
		e, err := f.next(ctx)
		switch {
		case err != nil:
			return "", 0, err
		case e.Is == leads && e.node != last:
			leader, began = e.node, e.At
		case (e.Is == leaves || e.Is == killed) && e.node == last:
			ended = e.At
		}
	}
	return leader, began.Sub(ended), nil
}
