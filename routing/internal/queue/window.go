package queue

import (
	"strconv"
	"strings"
	"time"
)

const (
	// pullExpiry is short so that the pull requests of a crashed node expire before it is declared dead.
	pullExpiry = 4 * time.Second
	// pullTimeout is when a request without any reply counts as lost.
	pullTimeout = pullExpiry + pullExpiry/8
)

// pullWindow decides how many messages to ask for, and the outstanding pull requests. The busy slots and the outstanding
// messages never exceed slots together, unless slots has shrunk. Callers pass the time.
type pullWindow struct {
	slots       int    // how many messages the puller wants to hold
	promised    int    // the highest value of slots for which a request may still be pending
	inbox       string // the prefix of all reply subjects
	prefix      string // the prefix of the reply subjects of requests that are not abandoned
	requests    int    // a counter that makes reply subjects unique
	outstanding int    // messages that the pending requests may still deliver
	lastRequest time.Time
}

// nextBatchSize returns how many messages to request while busy slots are in use, or 0 to wait. While a request is
// pending, the next one waits until half of the slots are free, which pipelines requests without sending one per
// message.
func (w *pullWindow) nextBatchSize(busy int) int {
	free := w.slots - busy - w.outstanding
	isPremature := w.outstanding > 0 && free < w.slots/2
	if free < 1 || isPremature {
		return 0
	}
	return free
}

// limitBatchSize reduces a request for n messages to the consumer's limit, where 0 means none. It returns 0 while more than
// one such batch is outstanding, so that an idle puller does not keep a request pending for every few slots.
func (w *pullWindow) limitBatchSize(n, limit int) int {
	switch {
	case limit <= 0:
		return n
	case w.outstanding > limit:
		return 0
	}
	return min(n, limit)
}

// addRequest records a request for n messages and returns its reply subject. Each request gets its own, because the
// server sends only one status for requests that share a subject and expire together.
func (w *pullWindow) addRequest(n int, now time.Time) (reply string) {
	if w.outstanding == 0 {
		w.promised = 0
	}
	w.promised = max(w.promised, w.slots)
	w.outstanding, w.lastRequest = w.outstanding+n, now
	w.requests++
	return w.prefix + strconv.Itoa(w.requests)
}

// markReceived records that n requested messages have arrived or never will.
func (w *pullWindow) markReceived(n int) { w.outstanding = max(w.outstanding-n, 0) }

// timedOut reports whether the last request is overdue without a reply.
func (w *pullWindow) timedOut(now time.Time) bool {
	return w.outstanding > 0 && now.Sub(w.lastRequest) > pullTimeout
}

// abandonRequests gives up on all pending requests. It changes the prefix, so that their late statuses are not
// attributed to new requests.
func (w *pullWindow) abandonRequests() {
	w.outstanding = 0
	w.requests++
	w.prefix = w.inbox + strconv.Itoa(w.requests) + "."
}

// ownsSubject reports whether subject is the reply subject of a request that is not abandoned.
func (w *pullWindow) ownsSubject(subject string) bool { return strings.HasPrefix(subject, w.prefix) }
