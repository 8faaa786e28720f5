package groups

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// A dispatcher asks for the results of its predecessor's assignments only once it has caught up, which can take as long as
// reading a backlog, and it has no queue for those of an inactive subscription. A leaving worker cannot wait for either, so
// it hands these results over in a notice.

// handovers holds the results that were handed over. Each is in every checkpoint from then on, until the queues take it.
type handovers struct {
	runs []groupstate.Run
}

// accept keeps a result that the dispatcher cannot collect by itself now, and reports whether it has. saved is the last
// stored checkpoint.
func (h *handovers) accept(r groupstate.Run, saved *groupstate.Checkpoint, caughtUp bool) bool {
	isInherited := r.Term < saved.Term && saved.Accepts(r)
	if !isInherited || saved.Covers(r) {
		return false
	}
	if caughtUp && saved.Positions[r.Kind].Active {
		return false
	}

	h.runs = append(h.runs, r)
	return true
}

// areMissingFrom reports whether a checkpoint lacks one of the results.
func (h *handovers) areMissingFrom(c *groupstate.Checkpoint) bool {
	return slices.ContainsFunc(h.runs, func(r groupstate.Run) bool { return !c.Covers(r) })
}

// addTo adds the results to a shallow copy of the last stored checkpoint.
func (h *handovers) addTo(c *groupstate.Checkpoint, maxFailureBytes int) {
	if !h.areMissingFrom(c) {
		return
	}

	for kind, shared := range c.Positions { // The queues and a write in flight read the originals.
		p := *shared
		p.Marks = maps.Clone(shared.Marks)
		c.Positions[kind] = &p
	}
	applyRuns(c, h.runs)
	groupstate.ShortenFailures(c.Positions, maxFailureBytes)
}

// take removes and returns the results for a subscription.
func (h *handovers) take(kind string) (taken []groupstate.Run) {
	for _, r := range h.runs {
		if r.Kind == kind {
			taken = append(taken, r)
		}
	}
	h.runs = slices.DeleteFunc(h.runs, func(r groupstate.Run) bool { return r.Kind == kind })
	return taken
}
