package meter

import (
	"sync"
	"time"

	"github.com/catga/catga-go/routing/stats"
)

// BacklogHistory keeps one sample of the backlog of each kind for each of the last PastSteps steps. The zero value is
// ready to use, and it is safe for concurrent use.
type BacklogHistory struct {
	mu   sync.Mutex
	ring [PastSteps]struct {
		step  int64
		kinds map[string]stats.Point
	}
}

// Record stores the sample for the step that contains now, and takes ownership of the map.
func (h *BacklogHistory) Record(now time.Time, kinds map[string]stats.Point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	at := &h.ring[stepOf(now)%PastSteps]
	at.step, at.kinds = stepOf(now), kinds
}

// Past returns the series of each kind that appears in a sample, in the same steps as [Meter.Past].
func (h *BacklogHistory) Past(now time.Time) map[string][]stats.Point {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string][]stats.Point{}
	for _, at := range &h.ring {
		age := stepOf(now) - at.step
		if age < 0 || age >= PastSteps {
			continue
		}
		for kind, p := range at.kinds {
			if all[kind] == nil {
				all[kind] = make([]stats.Point, PastSteps)
			}
			all[kind][PastSteps-1-age] = p
		}
	}
	return all
}
