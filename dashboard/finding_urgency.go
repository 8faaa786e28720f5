package dashboard

import (
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/gauges"
)

// This file decides whether a backlog needs a person now. It has no clock and does no I/O.

// urgentAge is how long the oldest message may wait in a backlog that is not shrinking.
const urgentAge = 5 * time.Minute

const urgentSteps = int(urgentAge / cluster.HistoryStep)

// arrivalTime is how long a sender may take to store one batch.
const arrivalTime = time.Minute

// listObsoleteSchedules returns the schedules that have sent the whole backlog of a kind without a handler. It returns none if a
// node with that handler was lost and has no successor, because no deployment has removed the handler then.
func listObsoleteSchedules(s *State, kind string) []string {
	members := s.evidence.allMembers()
	for _, m := range members {
		isLost := m.State == cluster.Offline && !hasLeft(m) && !m.Retired
		isSuccessor := func(next cluster.Member) bool { return mayReplace(next, m) }
		if isLost && slices.Contains(m.Kinds, kind) && !slices.ContainsFunc(members, isSuccessor) {
			return nil
		}
	}
	return s.evidence.storage().tickSources[kind]
}

// isUrgent reports whether the backlog is old and is not shrinking. Without a history, the present rates decide.
func (b backlog) isUrgent() bool {
	if b.OldestMS <= urgentAge.Milliseconds() {
		return false
	}
	if b.isInCrashLoop() {
		return true
	}
	if isShrinking, ok := b.state.evidence.storage().shrinking[b.name]; ok {
		return !isShrinking
	}
	return !b.isDraining()
}

// isInCrashLoop reports whether the nodes of the kind keep restarting, and none has run for long enough to show a trend. Their
// history would pass for that of a deployment.
func (b backlog) isInCrashLoop() bool {
	if hasStableHandler(b.state, b.name) {
		return false
	}
	// A node that leaves before it exits is no loss, and an anonymous node is forgotten after a minute.
	if since := b.state.evidence.since("restarting " + b.name); !since.IsZero() && b.state.Time.Sub(since) >= urgentAge {
		return true
	}
	losses := 0
	for _, m := range b.state.evidence.allMembers() {
		if !slices.Contains(m.Kinds, b.name) {
			continue
		}
		losses += len(gauges.ListLosses(m, b.state.Time))
	}
	return losses >= minCrashes
}

// hasStableHandler reports whether a node has handled a kind for long enough to show a trend.
func hasStableHandler(s *State, kind string) bool {
	return slices.ContainsFunc(s.evidence.allMembers(), func(m cluster.Member) bool {
		return m.State == cluster.Online && slices.Contains(m.Kinds, kind) && s.Time.Sub(m.Started) > urgentAge/2
	})
}

// omitArrival returns a history without the sizes that were recorded before the backlog had arrived, given the age of its
// oldest message. A node starts the first message of a batch while the rest is still being sent. If that handler runs for
// minutes, the next size is the first complete one, and would look like growth.
func omitArrival(history []cluster.Point, oldest time.Duration) []cluster.Point {
	stepsSinceArrival := int((oldest - arrivalTime) / cluster.HistoryStep)
	history = slices.Clone(history)

	isIncomplete := false
	for s := len(history) - 1 - stepsSinceArrival; s >= 0; s-- {
		p := &history[s]
		hasStartedMessage := p.Waiting > 0 || p.Waited > 0
		if hasStartedMessage && p.Waited < arrivalTime {
			isIncomplete = true // Any earlier size belongs to this arrival too, or to a backlog that has drained.
		}
		if isIncomplete {
			p.Waiting = 0
		}
	}
	return history
}

// isShrinking compares the peaks of a backlog in the two halves of the last urgentAge. Rates would not do, because long
// handlers finish nothing for minutes, and an overload that arrives in bursts shrinks between them.
func isShrinking(history []cluster.Point) bool {
	start, middle := len(history)-urgentSteps, len(history)-urgentSteps/2
	earlier, later := listSizes(history[start:middle]), listSizes(history[middle:])
	if before := listSizes(history[:start]); len(before) > 0 { // A size holds until the next one is recorded.
		earlier = slices.Insert(earlier, 0, before[len(before)-1])
	}
	switch {
	case len(earlier) == 0 && len(later) > 0: // The backlog or the nodes are new, so only growth is evidence.
		return later[len(later)-1] <= later[0]
	case !slices.ContainsFunc(history[start:], func(p cluster.Point) bool { return p.Done > 0 }):
		return false
	case len(later) == 0: // Handlers are slow, or the messages are broadcasts, whose backlog is not recorded.
		return len(earlier) < 2 || earlier[len(earlier)-1] < slices.Max(earlier)
	}
	return slices.Max(later) < slices.Max(earlier)
}

// listSizes returns the recorded sizes of a backlog. A node records one only when it starts a message.
func listSizes(history []cluster.Point) (sizes []uint64) {
	for _, p := range history {
		if p.Waiting > 0 {
			sizes = append(sizes, p.Waiting)
		}
	}
	return sizes
}

// sizeSeries holds the sizes of a mailbox over the last urgentAge, oldest first.
type sizeSeries []sizeSample

type sizeSample struct {
	at   time.Time
	size int
}

// add returns a new series, because earlier states share s.
func (s sizeSeries) add(now time.Time, size int) sizeSeries {
	for len(s) > 1 && now.Sub(s[1].at) >= urgentAge {
		s = s[1:]
	}
	return append(slices.Clip(s), sizeSample{now, size})
}

// isStalled reports whether neither the size nor its peak has fallen in a whole urgentAge.
func (s sizeSeries) isStalled() bool {
	if len(s) < 2 {
		return false
	}
	bySize := func(a, b sizeSample) int { return a.size - b.size }
	first, last := s[0], s[len(s)-1]
	hasPeaked := slices.MaxFunc(s[len(s)/2:], bySize).size < slices.MaxFunc(s, bySize).size
	return last.at.Sub(first.at) >= urgentAge && last.size >= first.size && !hasPeaked
}
