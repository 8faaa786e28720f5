package groups

import (
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
)

// publishHold records which limit holds the events of a subscription back, for Flows. It ignores a subscription without
// limits unless it is stalled.
func (d *dispatcher) publishHold(s *subscription, by overview.Bottleneck, now time.Time) {
	if !s.rate.IsLimited() && s.ClusterLimit == 0 && by != overview.Backoff {
		if s.published != nil {
			d.holds.CompareAndDelete(s.kind, s.published)
			s.published = nil
		}
		return
	}
	if p := s.published; p != nil && p.Held.By == by && p.Rate == s.Rate && p.Per == s.Per && p.ClusterLimit == s.ClusterLimit {
		return
	}
	var held overview.Hold
	if s.published != nil {
		held = s.published.Held
	}
	s.published = &overview.Flow{Kind: s.kind, Rate: s.Rate, Per: s.Per, ClusterLimit: s.ClusterLimit, Held: held.Next(by, now)}
	d.holds.Store(s.kind, s.published)
}

// withdrawHolds removes what publishHold has recorded.
func (d *dispatcher) withdrawHolds() {
	for _, s := range d.subs {
		d.holds.CompareAndDelete(s.kind, s.published)
	}
}

// bottleneck returns why pickWorker has found no worker.
func (f *flowControl) bottleneck(now time.Time) overview.Bottleneck {
	switch {
	case f.ClusterLimit > 0 && f.running >= f.ClusterLimit:
		return overview.ClusterLimit
	case f.rate.IsLimited() && now.Before(f.bucket.Due(f.rate)):
		return overview.KindRate
	}
	return overview.Slots
}

// Flows returns the limits of the subscriptions that this node dispatches, without their numbers of events.
func (g *Groups) Flows(node string) (all []overview.Flow) {
	for _, published := range g.holds.Range {
		f := *published.(*overview.Flow)
		f.Dispatcher = node
		all = append(all, f)
	}
	return all
}
