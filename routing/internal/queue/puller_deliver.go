package queue

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// acceptDelivery registers a delivered message and adds it to the run queue.
func (p *puller) acceptDelivery(m *nats.Msg) {
	p.window.markReceived(1)
	p.health.noteServed()
	e, err := p.q.ParseDelivery(m)
	if err != nil {
		return // The message did not come from JetStream.
	}

	l := p.measureLoad()
	p.noteDelivered(e.Seq)
	p.announce(p.pace.noteDelivery(e, l))
	if h := p.inFlight.bySeq[e.Seq]; h != nil {
		p.acceptRedelivery(h, e, m.Reply)
		return
	}

	p.noteCaughtUp(e.Time)
	if waiting := p.overflow.bySeq[e.Seq]; waiting != nil {
		waiting.reply = m.Reply
		_ = p.sendVerdict(m.Reply, waiting.postpone(p.clock.ticks)) // After a failure, it is redelivered again.
		return
	}
	line := p.lineOf(e)
	if line != nil && line.mustDivert(e, line.hasCapacity()) {
		p.overflow.divert(e, line, m.Reply, m.Size(), p.clock.ticks)
		return
	}

	msg := p.register(e, line, m.Reply, l.now)
	msg.isPrefetched = l.busy >= p.slots && p.window.promised > p.slots
	p.prefetch.noteDelivery(msg, l.now)

	// After a reconnect, the server may still serve pull requests that this puller has abandoned.
	isUnwanted := l.busy >= max(p.slots, p.window.promised) || p.runs.isHeld()
	switch {
	case isUnwanted:
		p.stopPulling() // Otherwise the same pull request would receive the message again.
		p.q.returnMessages(msg)
	case msg.isPrefetched && msg.crashes() > maxPrefetchedCrashes:
		p.q.returnMessages(msg)
	case p.isPooled:
		msg.permitGrace = p.fetcher.noteDelivery(msg, l.now.Sub(p.window.lastRequest), p.countNodes)
		msg.hasSlot = p.runner.TakeReservedSlot()
		if !msg.hasSlot { // The fetch was given up.
			p.q.returnMessages(msg)
			return
		}
		p.enqueue(msg, l.now)
	default:
		p.enqueue(msg, l.now)
	}
}

// acceptRedelivery handles a delivery with the sequence of a message that is still here. It never starts a second handler.
func (p *puller) acceptRedelivery(h *inFlightMessage, e *msgstore.Entry, reply string) {
	if h.Time.Equal(e.Time) {
		h.reply = reply
		h.settled = false
		p.sendAck(h)
		return
	}

	// A restored stream has reused the sequence.
	other := &message{Entry: e, consumer: p.consumer, leaveCtx: p.leaveCtx}
	p.background.run(func(context.Context) error { return p.sendVerdict(reply, p.q.returnUnstarted(other)) }, func(error) {})
}

// register puts a message in flight, and returns it. line may be nil.
func (p *puller) register(e *msgstore.Entry, line *kindLine, reply string, now time.Time) *message {
	m := &message{Entry: e, consumer: p.consumer, leaveCtx: p.leaveCtx, runs: &p.runs, line: line}
	m.prepareWait(p.q.Kinds[e.Kind])
	p.overflow.countActive(line, 1)

	h := p.inFlight.add(m, reply)
	h.standby = standby{ticksLeft: int(p.q.LongAfter / tickInterval), weightAtStart: p.purgeTimer.total}
	p.deadlines.planEarly(h, p.q.Clock.Since(e.Time), p.config.AckWait, now)
	return m
}

// enqueue adds a registered message to the run queue.
func (p *puller) enqueue(m *message, now time.Time) {
	// A suspect must not wait for the records of other jobs, or it would be exposed to the crash of another suspect.
	goesFirst := delivery.IsSuspect(m.crashes()) && !p.exclusive
	m.awaitsRecord = !goesFirst && p.records.wants(m, now) && p.isUnlimited()
	if m.awaitsRecord {
		p.records.add(m)
	} else {
		m.readySince = now
	}

	waitsInQueue := m.isPrefetched || m.awaitsRecord
	if m.wait == nil && waitsInQueue {
		m.wait = &slotWait{ctx: p.leaveCtx, cancel: func() {}} // No goroutine waits, so a drop has nothing to cancel.
	}
	p.runs.add(m, goesFirst)
}

// readRecordsIfDue reads the records of the next waiting jobs in the background.
func (p *puller) readRecordsIfDue() {
	p.records.readAgain(p.runs.discardStaleRecords())

	expectsMore := p.window.outstanding > 0 && p.prefetch.backlog > 0
	group, mustRead := p.records.takeGroup(expectsMore, time.Now())
	if len(group) == 0 {
		return
	}
	if !mustRead {
		p.runs.attachRecords(group, nil)
		return
	}

	p.background.run(func(context.Context) error {
		ids := make([]string, len(group))
		for i, m := range group {
			ids[i] = m.ID
		}
		records, err := p.q.Jobs.ReadRecords(p.leaveCtx, ids)
		p.runs.attachRecords(group, records)
		return err
	}, func(err error) { p.records.endRead(err, time.Now()) })
}

// returnStalled offers the messages that have waited too long for a slot: see handover.go. During a cluster-wide pause they
// stay, because no other node could run them.
func (p *puller) returnStalled() {
	switch waited := p.runs.measureStall(); {
	case waited <= stallTime || p.q.IsPaused(p.runner.Name):
	case waited > maxHoldTime:
		p.returnPrefetched()
	default:
		p.announce(offerPayload) // The next tick repeats it.
	}
}

// handleHandover handles an offer, an answer or an announcement of any node, including this one.
func (p *puller) handleHandover(payload string) {
	switch payload {
	case offerPayload: // Only a node that could start the message immediately answers.
		isPoolFull := p.isPooled && p.runner.Pool.IsFull()
		if p.window.outstanding > 0 && p.busySlots() < p.slots && !isPoolFull && p.resumed() == nil {
			p.announce(wantPayload)
		}
	case wantPayload:
		if p.runs.measureStall() > stallTime {
			p.returnPrefetched()
		}
	default:
		if cancelWatch := p.pace.handleAnnouncement(payload, p.measureLoad()); cancelWatch {
			p.cancelRequests()
		}
	}
}

// returnPrefetched requeues the prefetched messages that have not started.
func (p *puller) returnPrefetched() {
	if p.window.outstanding > 0 {
		p.stopPulling() // Otherwise this node would receive them again.
	}
	p.q.returnMessages(p.runs.removeWaiting(func(m *message) bool { return m.isPrefetched })...)
}

// dropAndDescribe drops those of the given messages that have not started, and then describes all that are on this node.
func (p *puller) dropAndDescribe(drop []uint64) map[uint64]queued.Held {
	for _, seq := range drop {
		p.dropFromOverflow(seq)
		if h := p.inFlight.bySeq[seq]; h != nil {
			h.wait.drop()
		}
	}
	p.q.returnMessages(p.runs.removeWaiting(func(m *message) bool { return m.wait.is(dropped) })...)

	held := p.inFlight.describe(drop)
	for seq := range p.overflow.bySeq {
		held[seq] = queued.Held{Waiting: true}
	}
	return held
}
