package queue

import (
	"time"

	"github.com/catga/catga-go/routing/internal/handler"
)

// A kind with a shared limit cannot keep a pull request open, because another kind may take the last slot before a
// message arrives. That message would wait behind a full node, and use up the ClusterLimit of its kind. The puller
// therefore gets the slots first:
//
//  1. It watches the queue: see pace.go.
//  2. It competes for the pool, which reserves slots for it.
//  3. It fetches one message per reserved slot, with a request that expires almost immediately. Each delivery says how many
//     messages remain, so a backlog needs no further watch.
//
// A busy server lets such a request expire before it has looked at the queue. The slots would then go to another kind for
// the whole run of its handlers, so in a backlog, the puller keeps them for a slower fetch.

const (
	// fetchExpiry is how long reserved slots are idle if another node was faster. A request with no_wait would stay open
	// for as long as the ClusterLimit is reached.
	fetchExpiry = 2 * time.Millisecond
	// slowFetchExpiry is that of a fetch which follows an empty one in a backlog. Otherwise, one in slowFetchInterval
	// consecutive empty fetches gets it.
	slowFetchExpiry, slowFetchInterval = 50 * time.Millisecond, 4
	// maxEmptyFetches is how many consecutive fetches must be empty for a backlog to count as gone.
	maxEmptyFetches = 3
	// slotGrace is how long a slot may stay idle, beyond the round trips that it waits for, before it returns to the pool.
	slotGrace = 50 * time.Millisecond
)

// poolFetcher decides how many slots a kind with a shared limit asks for, and how it fetches messages for them. It asks for
// none that it has been unable to use for slotGrace. Callers pass the time.
type poolFetcher struct {
	slots        int           // the kind's own limit on this node
	backlog      int           // how many messages the server is believed to have for this node
	awaited      int           // how many the current fetch has yet to deliver
	attempts     int           // fetches since the last delivery
	roundTrip    time.Duration // of the latest delivery
	blockedSince time.Time     // since when the reserved slots cannot be used; zero if they can
}

// chooseDemand returns for how many messages the pool should reserve slots. isLimited says that the kind has a ClusterLimit.
func (f *poolFetcher) chooseDemand(w *pullWindow, mayPull, isLimited bool, now time.Time) int {
	isOverdue := now.Sub(w.lastRequest) > tickInterval+2*f.roundTrip
	hasEnded := w.outstanding == 0 || isOverdue
	if f.awaited > 0 && hasEnded {
		f.awaited = 0
		if isOverdue || !f.mayHaveMissed(isLimited) {
			f.backlog = 0
		}
	}

	isBlocked := !f.blockedSince.IsZero() && now.Sub(f.blockedSince) >= slotGrace
	if !mayPull || isBlocked {
		f.backlog = 0
	}
	return max(f.backlog, f.awaited)
}

// mayHaveMissed reports whether a fetch that has expired should be repeated. Other nodes can quickly take a few messages,
// but hardly a backlog. With a ClusterLimit, an empty fetch is normal, so it is repeated only once.
func (f *poolFetcher) mayHaveMissed(isLimited bool) bool {
	if isLimited {
		return f.backlog > f.slots && f.attempts <= 1
	}
	return f.backlog > f.slots && f.attempts < maxEmptyFetches
}

// beginFetch records a fetch of n messages, and returns its expiry.
func (f *poolFetcher) beginFetch(n int) time.Duration {
	f.awaited = n
	f.attempts++

	isRepeated := f.backlog > f.slots && f.attempts > 1
	if isRepeated || f.attempts%slowFetchInterval == 0 {
		return slowFetchExpiry
	}
	return fetchExpiry
}

// trackBlocked times how long messages without a slot keep the puller from fetching, and reports whether that has just begun.
// They usually only await their ack, but they can also wait for a permit or for space in LATER.
func (f *poolFetcher) trackBlocked(isBlocked bool, now time.Time) (hasBegun bool) {
	hasBegun = isBlocked && f.blockedSince.IsZero()
	if hasBegun {
		f.blockedSince = now
	}
	if !isBlocked {
		f.blockedSince = time.Time{}
	}
	return hasBegun
}

// noteEndedWatch records that the queue has a message.
func (f *poolFetcher) noteEndedWatch() { f.backlog = max(f.backlog, 1) }

// noteDelivery learns from a message that has arrived a round trip after its fetch. It returns how long the message may keep
// its slot while it waits for a permit.
func (f *poolFetcher) noteDelivery(m *message, roundTrip time.Duration, countNodes func() int) (permitGrace time.Duration) {
	f.awaited = max(f.awaited-1, 0)
	f.attempts = 0
	f.roundTrip = roundTrip

	f.backlog = int(min(m.Behind, maxWorkInFlight))
	if f.backlog > 1 && f.backlog <= f.slots { // One fetch could take everything, and leave the other nodes idle.
		f.backlog = max(f.backlog/max(countNodes(), 1), 1)
	}
	if m.crashes() > 0 { // The server does not count the messages that it has yet to redeliver.
		f.backlog = max(f.backlog, f.slots)
	}
	return slotGrace + 4*roundTrip
}

// releaseSlot returns the slot with which m has arrived, unless its handler has taken that slot over.
func (m *message) releaseSlot() {
	if m.hasSlot {
		m.hasSlot = false
		m.consumer.runner.ReleaseSlot(handler.Work)
	}
}
