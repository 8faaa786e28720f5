//go:build long

package loss_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// checkKey returns what is wrong with the runs of the messages of one key:
//
//   - a message begins before one has ended that was stored before it was sent
//   - two run at once, and the second one does not have the greater fence
//
// A process that was stopped and goes on may run a message late, with a lower fence. A store refuses what it
// writes, so such a run does not count.
func (h *history) checkKey(runs []*handled) (complaints []string) {
	runs = slices.Clone(runs)
	slices.SortFunc(runs, func(a, b *handled) int { return cmp.Compare(a.End, b.End) })
	most := uint64(0)
	runs = slices.DeleteFunc(runs, func(r *handled) bool {
		late := r.Fence < most
		most = max(most, r.Fence)
		return late
	})
	slices.SortFunc(runs, func(a, b *handled) int { return cmp.Compare(a.Begin, b.Begin) })
	first := map[string]*handled{} // the run of each message that ended first
	for i, r := range runs {
		if i > 0 && runs[i-1].End > r.Begin && runs[i-1].Fence >= r.Fence {
			complaints = append(complaints, fmt.Sprintf("%s: %s runs while %s does, and its fence is not greater", r.Key, r.ID, runs[i-1].ID))
		}
		if f := first[r.ID]; f == nil || r.End < f.End {
			first[r.ID] = r
		}
	}
	// In the order in which they were sent. stored has the others, in the order in which they were stored.
	ids := make([]string, 0, len(first))
	for id := range first {
		if h.sends[id] != nil { // else another complaint says so
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(h.sends[a].At, h.sends[b].At) })
	stored := slices.Clone(ids)
	storedAt := func(id string) int64 {
		if r := h.results[id]; r != nil && r.Outcome == "stored" {
			return r.At
		}
		return math.MaxInt64
	}
	slices.SortFunc(stored, func(a, b string) int { return cmp.Compare(storedAt(a), storedAt(b)) })
	var last *handled // of those stored before, the one that ended last
	for _, id := range ids {
		for len(stored) > 0 && storedAt(stored[0]) < h.sends[id].At {
			if r := first[stored[0]]; last == nil || r.End > last.End {
				last = r
			}
			stored = stored[1:]
		}
		if r := first[id]; last != nil && last.End > r.Begin {
			complaints = append(complaints, fmt.Sprintf("%s: %s begins %v before %s has ended, which was stored before",
				r.Key, id, time.Duration(last.End-r.Begin), last.ID))
		}
	}
	return complaints
}
