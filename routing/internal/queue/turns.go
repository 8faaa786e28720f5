package queue

import (
	"math/rand/v2"
	"time"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

// If all nodes of a large work queue pulled for a trickle of messages, their requests would cost far more writes than the
// messages. They cannot watch either, because each message would end all watches. They therefore take turns:
//
//   - A node on its turn asks for one message at a time, for as long as an ordinary request lasts. It announces the turn, and
//     the nodes that hear it rest: they send no request at all.
//   - Each announcement starts a round, in which a few random nodes are candidates. The first whose timer fires takes the next
//     turn, and its announcement suppresses the others, as in IGMP. About five turns overlap.
//   - A rest ends with its round. A node that hangs, is full or is paused takes no turn, and if no node does, all watch again.
//   - A node that sees more than a trickle announces that the queue is active, on which all nodes pull: see pace.go.
//
// A lost announcement thus costs writes, or delays a message by one round.

const (
	// maxNodesWithoutTurns is the size up to which the requests of all nodes are cheap enough.
	maxNodesWithoutTurns = 32
	// turnCandidates is how many nodes compete in an average round. It bounds the announcements if they arrive too late to
	// suppress each other.
	turnCandidates = 8
	// A candidate waits for minTurnDelay, and up to turnDelaySpread longer.
	minTurnDelay    = 700 * time.Millisecond
	turnDelaySpread = 300 * time.Millisecond
	roundLength     = 1500 * time.Millisecond

	// These limits tell a trickle from a burst: the backlog, the handlers of one turn that are still running, and the time
	// between two messages of a node. That time is longer while all nodes share the messages.
	maxTrickleBacklog  = 3
	maxTrickleHandlers = 1
	minTurnGap         = 200 * time.Millisecond
	minActiveGap       = pullExpiry / 2

	// tricklePayload announces on the handover subject that turns are needed for idleAfter, and turnPayload announces a turn.
	tricklePayload, turnPayload = "trickle", "turn"
)

// turnState is a node's part in the turns.
type turnState struct {
	trickleUntil time.Time
	lastDelivery time.Time

	ownUntil    time.Time // the end of this node's latest turn
	busyAtStart int       // its busy slots when that turn began

	roundEnd    time.Time // zero if no round is under way
	isCandidate bool
	isResting   bool
}

// takesTurns reports whether the queue has so many nodes that they take turns.
func (p *pace) takesTurns(l load) bool { return l.isShared && p.countNodes() > p.maxNodesWithoutTurns }

// noteDelivery is called for a message that has no slot yet. It returns the announcement that tells the other nodes how many
// of them should pull, unless they know that already.
func (p *pace) noteDelivery(e *msgstore.Entry, l load) (announcement string) {
	gap := l.now.Sub(p.turns.lastDelivery)
	p.turns.lastDelivery = l.now

	switch {
	case p.isRecentlyActive(l.now):
		return ""
	case !p.takesTurns(l) || p.exceedsTrickle(e, gap, l):
		return p.keepActive(l)
	case p.turns.trickleUntil.Sub(l.now) > idleAfter/2:
		return ""
	}
	p.beginTrickle(l)
	return tricklePayload
}

// exceedsTrickle reports whether a few nodes may not be enough, given a message and the time since the previous one.
func (p *pace) exceedsTrickle(e *msgstore.Entry, gap time.Duration, l load) bool {
	mayHaveBacklog := e.Behind > maxTrickleBacklog || e.Deliveries > 1 // The server does not count redeliveries.
	switch {
	case mayHaveBacklog || l.busy+1 >= p.slots:
		return true
	case p.isActive(l.now):
		return gap < minActiveGap
	}
	return gap < minTurnGap || l.busy-p.turns.busyAtStart > maxTrickleHandlers
}

func (p *pace) beginTrickle(l load) {
	p.turns.trickleUntil = l.now.Add(idleAfter)
	if p.turns.roundEnd.IsZero() {
		p.beginRound(l)
	}
}

func (p *pace) beginRound(l load) {
	t := &p.turns
	t.isCandidate = rand.N(max(p.countNodes(), 1)) < turnCandidates

	delay := roundLength
	if t.isCandidate {
		delay = minTurnDelay + rand.N(turnDelaySpread)
		if l.busy > 0 { // Idle nodes go first.
			delay += turnDelaySpread
		}
	}
	t.roundEnd = l.now.Add(delay)
}

// endRoundIfDue ends a round in which no other node has taken a turn in time. If this node takes it, it returns the
// announcement, and whether to cancel the watch first. canPull says that a request would be sent and served.
func (p *pace) endRoundIfDue(l load, canPull bool) (announcement string, cancelWatch bool) {
	t := &p.turns
	if !isDue(t.roundEnd, l.now) {
		return "", false
	}

	t.roundEnd = time.Time{}
	t.isResting = false
	if !l.now.Before(t.trickleUntil) {
		return "", false
	}

	if t.isCandidate && canPull && l.busy < p.slots {
		announcement = turnPayload
		cancelWatch = p.isWatching
		p.beginTurn(l)
	}
	p.beginRound(l)
	return announcement, cancelWatch
}

func (p *pace) beginTurn(l load) {
	p.isWatching = false
	p.turns.ownUntil = l.now.Add(pullExpiry)
	p.turns.busyAtStart = l.busy
}
