package queue

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// A replicated consumer writes the start and the end of every pull request to its Raft log. The pullers of an idle queue
// therefore watch it instead, with a long request for one byte. No message fits, so the server ends the request as soon as it
// could deliver one, and keeps the message. Heartbeats show that the server still has the request, and cost no write. An
// ordinary request cannot last that long, because the server would keep delivering to a node that hangs.
//
// NATS distributes messages round robin, but only among ordinary requests. Two rules keep the nodes' shares even:
//
//   - Either all nodes of a work queue pull, or all watch. A node that starts or receives messages announces that the queue is
//     active, and the requests of all nodes expire together, idleAfter after the last announcement.
//   - A message ends all watches, and the first request to arrive could take a whole batch. The nodes therefore offer their
//     slots gradually, as in TCP slow start. Running handlers count, so the least busy node asks first.
//
// A queue with many nodes has a third state between those two: see turns.go.

const (
	// idleAfter is how long an active queue is pulled. After that, a message takes one more round trip.
	idleAfter = 10 * time.Second
	// slowStartStep is how often the offered slots grow by half. It must exceed the differences between the nodes' latencies.
	slowStartStep = 20 * time.Millisecond

	minWatchExpiry, maxWatchExpiry = 30 * time.Second, time.Hour

	// watchEnded is the status with which the server ends a watch because it has a message.
	watchEnded = "Message Size Exceeds MaxBytes"
	// activePayload announces on the handover subject that the queue is active.
	activePayload = "active"
)

// pace decides when a node pulls, watches or rests, and what it announces to the other nodes. A node always has a request or
// a round whose end brings one. Callers pass the time, as part of a load.
type pace struct {
	slots                int
	countNodes           func() int
	maxNodesWithoutTurns int

	isIdle      bool
	isWatching  bool      // All ordinary requests have ended, and a watch has followed them.
	activeUntil time.Time // Until then, all nodes of the queue pull.
	slowStart   slowStart
	turns       turnState
}

// load is the state of a puller at the time of an event.
type load struct {
	now      time.Time
	busy     int  // see puller.busySlots
	isShared bool // whether the two rules above apply: the consumer is a replicated work queue without a shared limit
}

// pullMode is the kind of request that a node sends next.
type pullMode int

const (
	pullForAll pullMode = iota // one message for each free slot
	pullInTurn                 // one message at a time
	watchQueue
	rest
)

// chooseMode returns how to pull now, and how long a request lasts unless it is a watch. isServed is that of pullHealth.
func (p *pace) chooseMode(l load, isServed bool) (mode pullMode, expiry time.Duration) {
	isActive := p.isActive(l.now)
	switch {
	case !isActive && l.now.Before(p.turns.ownUntil):
		return pullInTurn, p.turns.ownUntil.Sub(l.now)
	case !isActive && p.turns.isResting && isServed:
		return rest, 0
	case p.isIdle:
		return watchQueue, 0
	case isActive && l.isShared:
		// The nodes wake together, so without jitter they would always renew their requests in the same order, and the first
		// would get every message of a trickle.
		return pullForAll, min(pullExpiry-rand.N(pullExpiry/2), p.activeUntil.Sub(l.now))
	}
	return pullForAll, pullExpiry
}

func (p *pace) isActive(now time.Time) bool { return now.Before(p.activeUntil) }

// isRecentlyActive reports whether the queue stays active for long enough without another announcement.
func (p *pace) isRecentlyActive(now time.Time) bool { return p.activeUntil.Sub(now) > idleAfter/2 }

// noteWatch records that the node has sent the watch that chooseMode has asked for.
func (p *pace) noteWatch() { p.isWatching = true }

// noteExpiredPull makes the node idle if that saves writes.
func (p *pace) noteExpiredPull(isReplicated bool, now time.Time) {
	p.isWatching = false
	p.isIdle = isReplicated && !p.isActive(now)
}

// noteEndedWatch resumes pulling for long enough to hear the announcement of the node that gets the message.
func (p *pace) noteEndedWatch(l load) {
	if !p.isIdle {
		return
	}

	if p.takesTurns(l) {
		p.beginTurn(l)
	} else {
		p.pullUntil(l.now.Add(pullExpiry))
	}
	p.beginSlowStart(l)
}

// keepActive keeps the queue active for at least half of idleAfter. It returns what to announce, if anything. A lost
// announcement costs only the even share.
func (p *pace) keepActive(l load) (announcement string) {
	if p.isRecentlyActive(l.now) {
		return ""
	}

	p.activate(l)
	if !l.isShared {
		return ""
	}
	return activePayload
}

// handleAnnouncement handles the announcement of any node, including this one. It reports whether the node has to cancel its
// watch. If no message follows, the server would keep an abandoned one for up to an hour.
func (p *pace) handleAnnouncement(payload string, l load) (cancelWatch bool) {
	switch {
	case payload == activePayload:
		cancelWatch = p.isWatching
		p.activate(l)
	case payload == tricklePayload && l.isShared:
		p.beginTrickle(l)
	case payload == turnPayload && l.isShared:
		p.turns.isResting = true
		p.beginRound(l)
	}
	return cancelWatch
}

// activate makes the node pull for idleAfter. The end of the turns is a race for the first batch, like that of the watches.
func (p *pace) activate(l load) {
	isInTurns := !p.turns.roundEnd.IsZero() || l.now.Before(p.turns.ownUntil)
	if isInTurns && !p.isActive(l.now) && p.slowStart.slots == 0 {
		p.beginSlowStart(l)
	}
	p.pullUntil(l.now.Add(idleAfter))
}

func (p *pace) pullUntil(end time.Time) {
	p.isIdle = false
	p.isWatching = false
	p.activeUntil = end
}

func (p *pace) beginSlowStart(l load) {
	if nodes := p.countNodes(); nodes > 1 && l.isShared {
		p.slowStart = slowStart{nodes: nodes, maxSlots: p.slots, nextStep: l.now}
		p.slowStart.advanceIfDue(l.now)
	}
}

// slowStart limits the slots that a puller offers after a watch. The zero value imposes no limit.
type slowStart struct {
	slots, maxSlots int
	nodes           int
	nextStep        time.Time
}

// limit returns how much of its capacity the puller may use. Its even share of a known backlog need not wait.
func (s *slowStart) limit(capacity int, backlog uint64) int {
	if s.slots == 0 {
		return capacity
	}
	share := int(min(backlog, maxWorkInFlight)) / s.nodes
	return min(capacity, max(s.slots, share))
}

// advanceIfDue offers more slots, and ends the slow start at maxSlots.
func (s *slowStart) advanceIfDue(now time.Time) {
	if !isDue(s.nextStep, now) {
		return
	}

	s.slots += max(s.slots/2, 1)
	s.nextStep = now.Add(slowStartStep)
	if s.slots >= s.maxSlots {
		*s = slowStart{}
	}
}

// watchExpiry returns how long a watch lasts, given the consumer's inactivity limit, or 0 if it has none. If the node
// disconnects, the server counts the inactivity from the start of the watch, which may thus use up only a small part of it.
func watchExpiry(inactivityLimit time.Duration) time.Duration {
	return min(max(cmp.Or(inactivityLimit/100, maxWatchExpiry), minWatchExpiry), maxWatchExpiry)
}
