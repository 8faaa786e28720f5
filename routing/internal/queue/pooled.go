package queue

import (
	"cmp"
	"time"

	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
)

// A kind with a shared limit cannot keep a pull request open, because another kind may take the last slot before a
// message arrives. That message would wait behind a full node, and use up the ClusterLimit of its kind. The puller
// therefore gets the slots first:
//
//  1. It watches the queue: see watch.go.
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

// fetchState is what the event loop knows about the queue of a kind with a shared limit.
type fetchState struct {
	backlog      int           // how many messages the server is believed to have for this node
	awaited      int           // how many the current fetch has yet to deliver
	attempts     int           // fetches since the last delivery
	roundTrip    time.Duration // of the latest delivery
	blockedSince time.Time     // since when the reserved slots cannot be used; zero if they can
}

// pullIntoPool tells the pool how many slots the kind can use, and sends the next watch or fetch if one is due.
func (p *puller) pullIntoPool(mayPull bool) {
	f := &p.fetch
	isOverdue := time.Since(p.window.lastRequest) > tickInterval+2*f.roundTrip
	if f.awaited > 0 && (p.window.outstanding == 0 || isOverdue) {
		f.awaited = 0
		if isOverdue || !f.mayHaveMissed(p.slots, p.clusterLimit() > 0) {
			f.backlog = 0
		}
	}
	isBlocked := !f.blockedSince.IsZero() && time.Since(f.blockedSince) >= slotGrace
	if !mayPull || isBlocked {
		f.backlog = 0
	}
	slots := min(p.slots, cmp.Or(p.clusterLimit(), p.slots))
	reserved := p.runner.ReserveSlots(handler.Demand{
		Messages: max(f.backlog, f.awaited), MaxSlots: slots, OnReserve: p.signalSlotsChanged,
	})
	capacity := slots - p.busySlots()
	p.trackBlockedSlots(reserved > 0 && capacity <= 0)
	if !mayPull || capacity <= 0 || p.window.outstanding > 0 {
		return
	}
	switch {
	case reserved > 0:
		f.awaited = p.window.limitBatchSize(min(reserved, capacity), int(p.maxBatch.Load()))
		f.attempts++
		p.window.abandonRequests() // A late status of the previous request must not end this one.
		p.sendPull(f.awaited, f.chooseExpiry(p.slots), 0)
	case f.backlog == 0:
		p.sendWatch()
	}
}

// mayHaveMissed reports whether a fetch that has expired should be repeated. Other nodes can quickly take a few messages,
// but hardly a backlog. With a ClusterLimit, an empty fetch is normal, so it is repeated only once.
func (f *fetchState) mayHaveMissed(slots int, isLimited bool) bool {
	if isLimited {
		return f.backlog > slots && f.attempts <= 1
	}
	return f.backlog > slots && f.attempts < maxEmptyFetches
}

func (f *fetchState) chooseExpiry(slots int) time.Duration {
	isRepeated := f.backlog > slots && f.attempts > 1
	if isRepeated || f.attempts%slowFetchInterval == 0 {
		return slowFetchExpiry
	}
	return fetchExpiry
}

// trackBlockedSlots times how long messages without a slot keep the puller from fetching. They usually only await their
// ack, but they can also wait for a permit or for space in LATER.
func (p *puller) trackBlockedSlots(isBlocked bool) {
	switch {
	case !isBlocked:
		p.fetch.blockedSince = time.Time{}
	case p.fetch.blockedSince.IsZero():
		p.fetch.blockedSince = time.Now()
		time.AfterFunc(slotGrace, p.signalSlotsChanged)
	}
}

// assignReservedSlot gives a delivered message its slot. It returns false if there is none, because the fetch was given up.
func (p *puller) assignReservedSlot(m *message) bool {
	f := &p.fetch
	f.awaited = max(f.awaited-1, 0)
	f.attempts = 0
	f.roundTrip = time.Since(p.window.lastRequest)
	f.backlog = int(min(m.Behind, maxWorkInFlight))
	if f.backlog > 1 && f.backlog <= p.slots { // One fetch could take everything, and leave the other nodes idle.
		nodes, _ := p.share()
		f.backlog = max(f.backlog/max(nodes, 1), 1)
	}
	if m.crashes() > 0 { // The server does not count the messages that it has yet to redeliver.
		f.backlog = max(f.backlog, p.slots)
	}
	m.permitGrace = slotGrace + 4*f.roundTrip
	m.hasSlot = p.runner.TakeReservedSlot()
	return m.hasSlot
}

// releaseSlot returns the slot with which m has arrived, unless its handler has taken that slot over.
func (m *message) releaseSlot() {
	if m.hasSlot {
		m.hasSlot = false
		m.puller.runner.ReleaseSlot(handler.Work)
	}
}

// acquirePermit waits until the cluster-wide limits let m start. If the kind has keyed messages, that can take long, so m
// keeps its slot only for as long as it takes to ask for a permit that is free.
func (q *Queue) acquirePermit(m *message, r *handler.Runner, source handler.Source) (limiter.Permit, bool) {
	if m.hasSlot {
		released := make(chan struct{})
		timer := time.AfterFunc(m.permitGrace, func() {
			m.releaseSlot()
			close(released)
		})
		defer func() {
			if !timer.Stop() {
				<-released
			}
		}()
	}
	return q.Limiter.Acquire(m.waitContext(), r, source)
}

// leavePool returns the slots of a closed puller, because the pool outlives it.
func (p *puller) leavePool() {
	if !p.isPooled {
		return
	}
	p.runner.ReserveSlots(handler.Demand{})
	for _, m := range p.removeWaiting(func(*message) bool { return true }) {
		m.releaseSlot()
	}
}
