package keys

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// window is the flow control of one kind in one partition. Every reply of a worker says how many handler slots it has
// for the partition, and the dispatcher keeps about that many assignments in flight. The type has no clock and does no
// I/O.
type window struct {
	running int // assignments in flight
	// limit caps running, and batchLimit caps the messages per assignment. Both start at 1, because a message that
	// crashes its node also gets a crash counted against every message that is assigned beside it.
	limit, batchLimit int
	// mixedBatchLimit caps the messages of an assignment with several keys. It follows the speed of the handler, so that
	// keys do not wait behind each other in a batch of slow messages.
	mixedBatchLimit int
	readAhead       int            // how many followers of an assignment's first message will probably run
	bestBatch       int            // the most messages that a worker has finished in one assignment; see recordBatch
	slots           map[string]int // the slots that each worker last offered, by incarnation token
	capacity        int            // the limit that those offers justify; 0 until a worker has made one
}

const (
	// maxRunsPerKind limits the concurrent assignments of a kind in one partition to what a checkpoint can list.
	maxRunsPerKind = maxListed
	// maxUntriedLimit is how far a window grows before a worker has made an offer, unless it is in full use.
	maxUntriedLimit = 1024
)

func newWindow() window { return window{limit: 1, batchLimit: 1, mixedBatchLimit: 1} }

// mayWiden reports whether widen would raise a limit although no message is waiting.
func (w *window) mayWiden() bool {
	wider := *w
	wider.widen(false)
	return wider.limit != w.limit || wider.batchLimit != w.batchLimit
}

// widen raises the limits by one step. Offers go stale while all handlers are slow, so a saturated window with waiting
// messages also probes beyond its capacity, until the next reply corrects it.
func (w *window) widen(waiting bool) {
	w.batchLimit = min(w.batchLimit+1+w.batchLimit/8, maxBatchSize)
	switch step := 1 + w.limit/8; {
	case w.capacity == 0 && w.limit < maxUntriedLimit:
		w.limit = min(w.limit+step, maxUntriedLimit)
	case w.limit < w.capacity:
		w.limit = min(w.limit+step, w.capacity)
	case waiting && w.running >= w.limit && w.capacity == 0:
		w.limit += step
	case waiting && w.running >= w.limit:
		w.limit += 1 + w.limit/32
	}
	w.limit = min(w.limit, maxRunsPerKind)
}

// recordOffer lowers the limit to what the workers offer, given the latest offer of one of them. A worker that has made
// no offer yet is assumed to be like the others.
func (w *window) recordOffer(token string, slots int, workers []*members.Member) {
	if w.slots == nil {
		w.slots = map[string]int{}
	}
	w.slots[token] = min(slots, maxRunsPerKind)
	sum, known := 0, 0
	for _, m := range workers {
		if n, ok := w.slots[m.Token]; ok {
			sum, known = sum+n, known+1
		}
	}
	if len(w.slots) > known {
		maps.DeleteFunc(w.slots, func(token string, _ int) bool {
			return !slices.ContainsFunc(workers, func(m *members.Member) bool { return m.Token == token })
		})
	}
	if known > 0 {
		total := sum * len(workers) / known
		w.capacity = total + (total+3)/4 // the extra quarter covers assignments and replies in transit
		w.limit = min(w.limit, w.capacity)
	}
}

// minCongestedLimit is the limit below which congestion does not push a window.
const minCongestedLimit = 4

// recordBatch adapts the window to an assignment in which the worker finished some of the assigned messages. quick
// reports that the handlers left time for more.
//
// If quick handlers get through clearly fewer messages than they used to, the time goes into queues in front of a CPU or
// NATS. More concurrency would only shorten the batches and add RPCs, so the limit falls, as in delay-based congestion
// control. A delay that remains at the lowest limit is not congestion, and becomes the baseline.
func (w *window) recordBatch(finished, assigned int, quick bool) {
	w.adaptReadAhead(finished, assigned, quick)
	if !quick {
		w.mixedBatchLimit = max(finished, 1)
		return
	}
	w.mixedBatchLimit = min(max(w.mixedBatchLimit, 2*finished), maxBatchSize)
	switch {
	case finished == assigned || 4*finished >= 3*w.bestBatch:
		w.bestBatch = max(w.bestBatch, finished)
	case w.limit > minCongestedLimit:
		w.limit--
	case w.running <= w.limit:
		w.bestBatch = finished
	}
}

// adaptReadAhead keeps workers from reading messages that their assignment has no time for. If the time went into reads
// instead of handlers, the next assignment tries one more.
func (w *window) adaptReadAhead(finished, assigned int, quick bool) {
	switch followers := max(finished-1, 0); {
	case finished == assigned:
		w.readAhead = max(w.readAhead, followers)
	case quick:
		w.readAhead = followers + 1
	default:
		w.readAhead = followers
	}
}

// slotUsage counts the messages of one kind that hold or await a handler slot on a worker, by partition.
type slotUsage [msgstore.Partitions]int

// offer returns how many of a worker's slots a partition may use: all that the other partitions leave free, and at least
// an equal share.
func (u slotUsage) offer(partition, slots int) int {
	free, sharers := slots, 1
	for p, n := range u {
		if p != partition && n > 0 {
			free, sharers = free-n, sharers+1
		}
	}
	return max(free, (slots+sharers-1)/sharers)
}
