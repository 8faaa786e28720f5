package handler

import (
	"fmt"

	"github.com/catga/catga-go/internal/policy/flow"
)

// warnOfUnusedLanes logs the first message of each source whose sender and handler disagree about lanes.
func (r *Runner) warnOfUnusedLanes(s Source, m *Message) {
	hasPerLane := r.Lanes != nil && (r.Lanes.PerLane != nil || r.Lanes.Rate == 0)
	switch {
	case s == Work && m.Lane != "" && r.Lanes == nil && !r.warned[s].Swap(true):
		r.Log.Warn("a message has a lane, but its handler has neither PerLane nor RateLimit, so lanes do not take turns: "+
			"add PerLane(nil)", "kind", r.Name, "lane", m.Lane)
	case s != Work && hasPerLane && !r.warned[s].Swap(true):
		r.Log.Warn("a message bypasses PerLane, because only messages to Lane and Any have a lane: "+
			"use one of those targets, or give such messages their own kind", "kind", r.Name)
	}
}

// Limit returns the cluster-wide limits with which this node has registered the kind.
func (r *Runner) Limit() flow.KindLimit {
	limit := flow.KindLimit{Concurrency: r.ClusterLimit}
	if r.Lanes != nil {
		limit.Rate, limit.Per = r.Lanes.Rate, r.Lanes.Per
	}
	return limit
}

// DescribeLimits returns the limits of a kind with lanes in a form that nodes can compare.
func (r *Runner) DescribeLimits() string {
	return fmt.Sprintf("rate=%d/%v cluster=%d lanes=%t", r.Lanes.Rate, r.Lanes.Per, r.ClusterLimit, r.Lanes.PerLane != nil)
}
