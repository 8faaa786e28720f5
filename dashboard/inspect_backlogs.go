package dashboard

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A node learns the backlog of a work queue or a subscription from the messages that it receives, so its history has a
// gap while the kind is paused, has no handler, or has only busy ones. This file counts the present gap in the stream on
// demand, so that idle nodes need not poll. The messages of an earlier gap are gone, so it stays a gap.

const (
	// baselineSteps is how many complete history steps the first rates of an Inspector cover.
	baselineSteps = 2
	// maxCountedKinds limits the kinds whose arrivals are counted in their streams for one request.
	maxCountedKinds = 8
	countTimeout    = time.Second
)

// mergeBacklogs returns the history of a kind's backlog as all nodes together have seen it, with Done as the sum.
func mergeBacklogs(history map[string]map[string][]cluster.Point, kind string) []cluster.Point {
	merged := make([]cluster.Point, cluster.HistorySteps)
	for _, kinds := range history {
		for s, p := range kinds[kind][:min(len(kinds[kind]), len(merged))] {
			m := &merged[s] // Each node reports the backlog of the whole cluster.
			m.Done += p.Done
			m.Waiting = max(m.Waiting, p.Waiting)
			m.Keyed = max(m.Keyed, p.Keyed)
			m.Waited = max(m.Waited, p.Waited)
		}
	}
	return merged
}

// isGap reports whether a step has no sample of the work queue or the subscription.
func isGap(p cluster.Point) bool { return p.Done == 0 && p.Waiting == p.Keyed }

// endOfStep returns when a step of a history ends, given the time at which the history was read.
func endOfStep(step int, now time.Time) time.Time {
	return now.Truncate(cluster.HistoryStep).Add(time.Duration(step+2-cluster.HistorySteps) * cluster.HistoryStep)
}

// findBacklogStart follows a backlog back through its history, starting from the time of its oldest message.
func findBacklogStart(points []cluster.Point, oldest, now time.Time) time.Time {
	for s, p := range slices.Backward(points) {
		end := endOfStep(s, now)
		if end.Before(oldest) {
			break
		}
		if p.Waiting > 0 {
			oldest = earliest(oldest, end.Add(-p.Waited))
		}
	}
	return oldest.UTC()
}

// rewindBacklogs changes the backlogs of a baseline to what they were at its time, and returns when each backlog began.
func (i *Inspector) rewindBacklogs(
	ctx context.Context, history map[string]map[string][]cluster.Point, o cluster.Overview, now time.Time, baseline sample,
) map[string]time.Time {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	const step = cluster.HistorySteps - 2 - baselineSteps // the one that ends at the time of the baseline
	e, began, counted := newEvidence(o, nil), map[string]time.Time{}, 0
	for _, k := range o.Kinds {
		points, known := mergeBacklogs(history, k.Kind), e.of(k.Kind)
		if k.Waiting > 0 && !k.Oldest.IsZero() {
			began[k.Kind] = findBacklogStart(points, k.Oldest, now)
		}
		switch waiting := int(points[step].Waiting); {
		case waiting > 0 && known.subscription == nil && (len(known.keys) > 0 || known.flow.Lanes > 0):
			// Dispatchers take their samples in the middle of a step.
			baseline.waiting[k.Kind] = (waiting + int(points[step+1].Waiting)) / 2
		case waiting > 0:
			baseline.waiting[k.Kind] = waiting
		case began[k.Kind].After(baseline.at):
			baseline.waiting[k.Kind] = 0
		case k.Waiting > 0 && counted < maxCountedKinds:
			counted++
			if arrived, _, ok := i.countArrivals(ctx, k.Kind, known.subscription, baseline.at); ok {
				done := 0
				for _, p := range points[step+1:] {
					done += int(p.Done)
				}
				baseline.waiting[k.Kind] = max(k.Waiting-arrived+done, 0)
			}
		}
	}
	return began
}

// addBacklogs sets the Waiting series of h, and adds the kinds that have a backlog but no handler.
func (i *Inspector) addBacklogs(ctx context.Context, h *History, history map[string]map[string][]cluster.Point) {
	const steps = cluster.HistorySteps - 1
	s, err := i.State(ctx)
	if err != nil { // The history of the nodes is useful without the present backlogs.
		s = &State{}
	}
	for name, k := range s.Kinds {
		if k.Waiting > 0 && h.Kinds[name].PerS == nil {
			h.Kinds[name] = KindHistory{Waiting: make(Series, steps), PerS: make(Series, steps), ArrivingPerS: make(Series, steps)}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var counting sync.WaitGroup
	defer counting.Wait()
	counted := 0
	for name, series := range h.Kinds {
		k, points := s.Kinds[name], mergeBacklogs(history, name)
		waited := time.Duration(k.OldestMS) * time.Millisecond
		waiting := uint64(k.Waiting)
		present := cluster.Point{Waiting: waiting, Keyed: min(projectKeyed(points), waiting), Waited: waited}
		if waiting > 0 {
			points[steps] = present
		}
		copy(series.Waiting, markGaps(points))

		gap := steps
		for gap > 0 && isGap(points[gap-1]) && endOfStep(gap-1, h.End).After(s.Time.Add(-waited)) {
			gap--
		}
		if isGap(present) || gap == steps || counted == maxCountedKinds {
			continue
		}
		counted++
		counting.Go(func() {
			copy(series.Waiting[gap:], i.countStalledBacklog(ctx, s, name, points[gap:], endOfStep(gap, h.End)))
		})
	}
}

// projectKeyed returns how many keyed messages may be waiting now, if they have kept growing since their latest sample.
func projectKeyed(points []cluster.Point) uint64 {
	last := len(points) - 1
	if points[last].Keyed == 0 { // The sample of the current step may not be due yet.
		last--
	}
	latest, before := points[last].Keyed, points[last-1].Keyed
	return 2*latest - min(before, latest)
}

// markGaps returns the backlog in each step. It is NaN in a gap through which a later message has waited.
func markGaps(points []cluster.Point) Series {
	waiting := make(Series, len(points))
	for s, p := range points {
		waiting[s] = float64(p.Waiting)
		if p.Waiting == p.Keyed {
			continue
		}

		first := max(s-int(p.Waited/cluster.HistoryStep), 0)
		for gap := s - 1; gap >= first && isGap(points[gap]); gap-- {
			waiting[gap] = math.NaN()
		}
	}
	return waiting
}

// countStalledBacklog returns the backlog in the latest steps, in which no message started, or nil if counting fails. The last
// of the points is the present. The queue at the end of a step is the present one without the messages that arrived later.
func (i *Inspector) countStalledBacklog(ctx context.Context, s *State, kind string, points []cluster.Point, firstEnd time.Time) Series {
	present := points[len(points)-1]
	queued := int(present.Waiting - present.Keyed)
	counted := make(Series, len(points)-1)
	var arrived int
	var next time.Time
	for step := range counted {
		end := firstEnd.Add(time.Duration(step) * cluster.HistoryStep)
		if step == 0 || arrived > 0 && next.Before(end) {
			var ok bool
			if arrived, next, ok = i.countArrivals(ctx, kind, s.evidence.of(kind).subscription, end); !ok {
				return nil
			}
		}
		counted[step] = float64(points[step].Keyed) + float64(max(queued-arrived, 0))
	}
	return counted
}

// countArrivals returns how many messages in the work queue or the subscription of a kind were stored since a time, and
// when the first of them was stored.
func (i *Inspector) countArrivals(
	ctx context.Context, kind string, sub *cluster.SubscriptionOverview, since time.Time,
) (n int, first time.Time, ok bool) {
	names := wire.Cluster(i.node.Cluster())
	stream, subject := names.Stream(wire.Work), names.Subject(wire.WorkQueue, kind)
	if sub != nil {
		stream, subject = names.Stream(wire.Events), names.Subject(wire.EventLog, sub.Pattern)
	}
	if sub != nil && sub.Stream != "" || !access.Allows(ctx, i.node.Conn(), "$JS.API.DIRECT.GET."+stream) {
		return 0, first, false
	}
	n, m, err := read.Count(ctx, i.node.Conn(), stream, read.Query{StartTime: &since, NextBySubj: subject})
	return n, m.Time, err == nil
}
