package queue

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// If all nodes of a large work queue pulled for a trickle of messages, their requests would cost far more writes than the
// messages. They cannot watch either, because each message would end all watches. They therefore take turns:
//
//   - A node on its turn asks for one message at a time, for as long as an ordinary request lasts. It announces the turn, and
//     the nodes that hear it rest: they send no request at all.
//   - Each announcement starts a round, in which a few random nodes are candidates. The first whose timer fires takes the next
//     turn, and its announcement suppresses the others, as in IGMP. About five turns overlap.
//   - A rest ends with its round. A node that hangs, is full or is paused takes no turn, and if no node does, all watch again.
//   - A node that sees more than a trickle announces that the queue is active, on which all nodes pull: see watch.go.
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

// turnState is a puller's part in the turns.
type turnState struct {
	trickleUntil time.Time
	lastDelivery time.Time

	ownUntil    time.Time // the end of this node's latest turn
	busyAtStart int       // its busy slots when that turn began

	roundEnd    <-chan time.Time // nil if no round is under way
	isCandidate bool
	isResting   bool
}

// takesTurns reports whether the queue has so many nodes that they take turns.
func (p *puller) takesTurns() bool {
	if !p.sharesIdleQueue() {
		return false
	}
	nodes, _ := p.share()
	return nodes > cmp.Or(p.q.MaxNodesWithoutTurns, maxNodesWithoutTurns)
}

// announceDelivery tells the other nodes how many of them should pull, unless they know that already.
func (p *puller) announceDelivery(m *message) {
	t := &p.turns
	now := time.Now()
	gap := now.Sub(t.lastDelivery)
	t.lastDelivery = now
	if p.idleness.activeUntil.Sub(now) > idleAfter/2 {
		return
	}

	if !p.takesTurns() || p.exceedsTrickle(m, gap) {
		p.announceActivity()
	} else if t.trickleUntil.Sub(now) <= idleAfter/2 {
		p.handleTrickle()
		_ = p.q.NC.Publish(p.handoverSubject(), []byte(tricklePayload))
	}
}

// exceedsTrickle reports whether a few nodes may not be enough, given a message that has no slot yet, and the time since the
// previous one.
func (p *puller) exceedsTrickle(m *message, gap time.Duration) bool {
	busy := p.busySlots()
	mayHaveBacklog := m.Behind > maxTrickleBacklog || m.crashes() > 0 // The server does not count redeliveries.
	switch {
	case mayHaveBacklog || busy+1 >= p.slots:
		return true
	case p.isActive():
		return gap < minActiveGap
	}
	return gap < minTurnGap || busy-p.turns.busyAtStart > maxTrickleHandlers
}

// handleTrickle handles the announcement of any node, including this one.
func (p *puller) handleTrickle() {
	p.turns.trickleUntil = time.Now().Add(idleAfter)
	if p.turns.roundEnd == nil {
		p.beginRound()
	}
}

// handleTurn handles the announcement of any node, including this one.
func (p *puller) handleTurn() {
	p.turns.isResting = true
	p.beginRound()
}

func (p *puller) beginRound() {
	t := &p.turns
	nodes, _ := p.share()
	t.isCandidate = rand.N(max(nodes, 1)) < turnCandidates

	delay := roundLength
	if t.isCandidate {
		delay = minTurnDelay + rand.N(turnDelaySpread)
		if p.busySlots() > 0 { // Idle nodes go first.
			delay += turnDelaySpread
		}
	}
	t.roundEnd = time.After(delay)
}

// endRound is called if no other node has taken a turn in time.
func (p *puller) endRound() {
	t := &p.turns
	t.roundEnd = nil
	t.isResting = false
	if !time.Now().Before(t.trickleUntil) {
		return
	}

	if t.isCandidate && p.mayTakeTurn() {
		p.beginTurn()
		_ = p.q.NC.Publish(p.handoverSubject(), []byte(turnPayload))
	}
	p.beginRound()
}

func (p *puller) mayTakeTurn() bool {
	mayPull := !p.leaving && !p.pullsSuspended && p.resumed() == nil && p.q.NC.IsConnected()
	return mayPull && p.isServed() && p.busySlots() < p.slots
}

// isServed reports whether the consumer has answered the latest request. Only another request can change that.
func (p *puller) isServed() bool { return p.unanswered.Load() == 0 && !p.isRepairing.Load() }

func (p *puller) beginTurn() {
	p.cancelWatch()
	p.turns.ownUntil = time.Now().Add(pullExpiry)
	p.turns.busyAtStart = p.busySlots()
}

// pullInTurns sends the request of this node's turn, if one is due. It returns false unless the node has a turn or rests.
func (p *puller) pullInTurns() bool {
	left := time.Until(p.turns.ownUntil)
	switch {
	case p.isActive():
		return false
	case left <= 0:
		return p.turns.isResting && p.isServed()
	}

	if p.window.outstanding == 0 {
		p.sendPull(1, left, 0)
	}
	return true
}
