package presence

import (
	"math"
	"sync"
	"time"
)

// Presence shares a connection with the probes and renewals of the node's lease, which wait behind its messages. The types
// in this file keep that queue short.
const (
	maxQueueTime = 500 * time.Millisecond

	initialWindowBytes = 256 << 10 // All members of a directory share it, because they can begin to send together.
	minWindowBytes     = 8 << 10
	maxWindowBytes     = 2 << 20

	initialPageBytes = 32 << 10
	minPageBytes     = 4 << 10
)

func shareInitialWindow(members int) int {
	return max(minWindowBytes, initialWindowBytes/max(members, 1))
}

// window is a congestion window. It admits an initial number of unconfirmed bytes, plus about as many as were confirmed in
// the last maxQueueTime. It thus doubles with each round trip on a fast link, and shrinks on a slow or idle one.
type window struct {
	mu          sync.Mutex
	unconfirmed int
	confirmed   float64 // It decays exponentially from confirmedAt on.
	confirmedAt time.Time
}

func (w *window) countAvailable(initial int, now time.Time) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(initial+int(w.countConfirmed(now)), maxWindowBytes) - w.unconfirmed
}

func (w *window) countConfirmed(now time.Time) float64 {
	return w.confirmed * math.Exp(-now.Sub(w.confirmedAt).Seconds()/maxQueueTime.Seconds())
}

func (w *window) countUnconfirmed() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unconfirmed
}

func (w *window) spend(bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unconfirmed += bytes
}

// confirm takes the time at which the confirmation was requested, so that a slow one hardly widens the window.
func (w *window) confirm(bytes int, requested time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.unconfirmed -= bytes
	w.confirmed = w.countConfirmed(requested) + float64(bytes)
	w.confirmedAt = requested
}

// pageSizer chooses the size of the pages from one peer, so that each takes about maxQueueTime to transfer.
type pageSizer struct {
	limit   int
	latency time.Duration // the fastest round trip, which tells a distant peer from a slow link
}

func newPageSizer() pageSizer { return pageSizer{limit: initialPageBytes, latency: time.Second} }

func (s *pageSizer) recordRoundTrip(took time.Duration) { s.latency = min(s.latency, took) }

func (s *pageSizer) recordFullPage(took time.Duration) {
	transfer := max(took-s.latency, time.Millisecond)
	limit := int(float64(s.limit) * maxQueueTime.Seconds() / transfer.Seconds())
	s.limit = min(max(limit, minPageBytes), maxMessageBytes)
}

func (s *pageSizer) recordFailure() { s.limit = max(min(s.limit/2, initialPageBytes), minPageBytes) }
