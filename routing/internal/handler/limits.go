package handler

import (
	"fmt"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
)

// bypassPaths names the traffic of each source that the cluster-wide limits do not cover.
var bypassPaths = [numSources]string{
	Mail: "To, Nodes, All, Others, or Any with a selector",
	Call: "a call or AtMostOnce",
}

// warnOfBypass logs the first message of each source that is not treated as its sender or its handler's options suggest.
func (r *Runner) warnOfBypass(s Source, m *Message) {
	switch {
	case r.Subscription:
	case s == Work:
		if m.Lane != "" && r.Lanes == nil && !r.warned[s].Swap(true) {
			r.Log.Warn("a message has a lane, but its handler has neither PerLane nor RateLimit, so lanes do not take turns: "+
				"add PerLane(nil)", "kind", r.Name, "lane", m.Lane, risk.Attr())
		}
	case s == Keyed:
		if r.Lanes != nil && (r.Lanes.PerLane != nil || r.Lanes.Rate == 0) && !r.warned[s].Swap(true) {
			r.Log.Warn("a keyed message bypasses PerLane, because it has no lane: use Lane, or give such messages their own kind",
				"kind", r.Name, risk.Attr())
		}
	case (r.Lanes != nil || r.ClusterLimit > 0) && !r.warned[s].Swap(true):
		r.Log.Warn("a message bypasses RateLimit, PerLane and ClusterLimit, which cover only durable messages to "+
			"Any, Lane or Key: use one of those targets", "kind", r.Name, "via", bypassPaths[s], risk.Attr())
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
