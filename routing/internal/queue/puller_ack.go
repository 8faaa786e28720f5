package queue

import (
	"context"
	"math"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

// recordResult records that a message's processing has finished, and sends its verdict.
func (p *puller) recordResult(r result) {
	h := p.inFlight.finish(r.seq)
	if h.hasYielded {
		p.runs.forgetYielded()
	}

	if mustDispose := h.standby.finish(r.verdict); mustDispose {
		p.disposeOfStandby(h)
	}
	if !h.standby.stored {
		h.verdict = r.verdict
		p.sendAck(h)
	}
	p.inFlight.forgetIfComplete(h)

	p.overflow.countActive(h.line, -1)
	p.advanceLine(h.line)
}

// sendAck publishes a delivery's current verdict. If the connection is down, the delivery stays unsettled, and resend sends
// the verdict later.
func (p *puller) sendAck(h *inFlightMessage) {
	isTracked := p.q.ackTracker.isActive.Load()
	isFirstAck := h.verdict == ack && !h.settled
	if isTracked && isFirstAck && !h.isConfirming {
		p.confirmFinalAck(h)
	}

	if p.sendVerdict(h.reply, h.verdict) != nil || h.verdict == inProgress {
		return
	}
	h.settled = true
	if !isFirstAck {
		return
	}

	if !isTracked {
		p.acks.setLatest(h.reply)
	}
	p.acks.remember(h.reply, p.isReplicated.Load(), p.clock.ticks)
	if p.base == msgstore.Mail {
		p.overflow.noteAckedMail(h.Seq)
	}
	if p.base != msgstore.Fanout {
		p.purgeTimer.addHandled(weightOf(len(h.Data)), p.share, time.Now())
		p.purgeIfDue()
	}
}

// resend sends verdicts again, which extends the ack deadlines of the messages in progress. It repeats the early ack of a
// message with a standby too, because that ack is lost if the consumer had no leader.
func (p *puller) resend(what resend) {
	if what == resendNothing {
		return
	}

	if what == resendEverything {
		for _, sent := range p.acks.recent {
			_ = p.sendVerdict(sent.subject, ack) // If the connection is down, the next reconnect repeats it.
		}
	}
	for _, h := range p.inFlight.bySeq {
		if !h.isComplete() {
			p.sendAck(h)
		}
		p.inFlight.forgetIfComplete(h)
	}
}

// confirmFinalAck keeps an acknowledged message in flight until NATS has stored the ack: see confirm.go.
func (p *puller) confirmFinalAck(h *inFlightMessage) {
	reply := h.reply
	began := time.Now()
	h.isConfirming = true

	p.confirmer.retryCounted(func(ctx context.Context) error { return p.confirmAck(ctx, reply) }, func(error) {
		if p.base == msgstore.Work && time.Since(began) > lateAckDelay {
			p.q.ackTracker.hasLateAck.Store(true)
		}
		h.isConfirming = false
		p.inFlight.forgetIfComplete(h)
	})
}

// confirmEarlierAck confirms the last ack from before TrackAcks. It can be hours old, so CountUnconfirmed leaves it out.
func (p *puller) confirmEarlierAck() {
	acked := p.acks.latest
	if acked == "" || !p.q.ackTracker.isActive.Load() {
		return
	}

	p.acks.takeUntried()
	p.confirmer.retry(func(ctx context.Context) error { return p.confirmOldAck(ctx, acked) }, func(error) {})
}

// purgeIfDue starts a background purge if the purgeTimer calls for one.
func (p *puller) purgeIfDue() {
	if !p.purgeTimer.isDue(time.Now()) {
		return
	}

	force := p.purgeTimer.beginPurge(p.isDestinationFull())
	acked := p.acks.takeUntried()
	isConfirmed := false
	p.background.run(func(ctx context.Context) error {
		if err := p.confirmAck(ctx, acked); err != nil {
			return err
		}
		isConfirmed = true
		return p.purgeAcked(ctx, force)
	}, func(err error) {
		if isConfirmed {
			p.acks.noteConfirmed(acked)
		}
		if p.purgeTimer.endPurge(err, time.Now()) {
			_ = p.requestRelease() // Without a connection, onTick requests one after the reconnect.
		}
	})
}

// handleTouch handles a message on the touch subject, which belongs to a release by any node.
func (p *puller) handleTouch(m *nats.Msg) {
	switch {
	case len(m.Data) > 0: // Some node wants a release.
		p.handleReleaseRequest(string(m.Data))
	case m.Reply != "": // A release begins, and spares the messages that nodes claim.
		if claims := p.inFlight.encodeClaims(int(p.q.NC.MaxPayload())); len(claims) > 0 {
			_ = p.q.NC.Publish(m.Reply, claims) // The touch request that follows makes up for a lost reply.
		}
	default: // A release has shortened the other deadlines.
		now := time.Now()
		p.resend(p.deadlines.noteRelease(now))
		p.postponeOverflow(math.MaxInt)
		p.purgeTimer.noteRelease(now)
		p.releasePlan.noteRelease(now)
	}
}

// handleReleaseRequest handles the request of any node, including this one.
func (p *puller) handleReleaseRequest(payload string) {
	p.releaseRequest.covered = p.q.NC.Stats().Reconnects
	p.scheduleRelease()
	if payload == stoppedPayload {
		p.releasePlan.noteStoppedPulls(time.Now())
	}
}

// scheduleRelease plans a release if that is up to this node.
func (p *puller) scheduleRelease() {
	if !p.leaving && !p.releasePlan.isScheduled() && p.mayRelease() {
		p.releasePlan.schedule(time.Now())
	}
}

// startRelease makes the scheduled release in the background.
func (p *puller) startRelease() {
	var takesEffect time.Time
	p.background.run(func(ctx context.Context) (err error) {
		takesEffect, err = p.shortenDeadlines(ctx, missedReleaseDelay)
		return err
	}, func(err error) {
		if err == nil {
			p.releasePlan.end(takesEffect, time.Now())
		}
	})
}
