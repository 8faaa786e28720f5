package queue

import (
	"context"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// storeStandbys stores standbys for the messages that hold up a purge, and replaces the standbys that exist. Under a ClusterLimit
// it does nothing, because the early ack would let another message start.
func (p *puller) storeStandbys() {
	if p.clusterLimit() > 0 || p.q.ctx.Err() != nil {
		return
	}

	var long []*inFlightMessage
	for _, h := range p.inFlight.bySeq {
		switch h.tickStandby(p.purgeTimer.total, p.exclusive) {
		case writeStandby:
			p.storeStandby(h)
		case writeIfBlocking:
			long = append(long, h)
		case leaveStandby:
		}
	}

	if len(long) > 0 && p.clock.ticks >= p.nextFootprint {
		p.nextFootprint = p.clock.ticks + p.q.ticksPerRefresh()
		p.storeIfBlocking(long)
	}
}

// storeIfBlocking asks the server what the other nodes have finished behind long-running messages.
func (p *puller) storeIfBlocking(long []*inFlightMessage) {
	var f footprint
	p.background.run(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		defer cancel()
		consumer, err := p.fetchInfo(ctx)
		if err != nil {
			return err
		}
		stream, err := read.PeekInfo(ctx, p.q.JS, p.stream)
		if err == nil {
			f = footprintOf(consumer, stream)
		}
		return err
	}, func(error) { // After an error, f is zero and the next round asks again.
		for _, h := range long {
			if h.running && !h.standby.writing && f.isBlockedBy(h.Seq) {
				p.storeStandby(h)
			}
		}
	})
}

// storeStandby stores or replaces the standby of a running message, and then acknowledges the original.
func (p *puller) storeStandby(h *inFlightMessage) {
	b := &h.standby
	former := b.owner
	copied := msgstore.Standby{Entry: h.Entry, Owner: p.q.Incarnation(), Replaces: b.stored}
	b.ticksLeft = p.q.ticksPerRefresh()
	b.weightAtStart = p.purgeTimer.total
	b.writing = true

	// Leave waits for the write, because the standby has to be removed if the handler returns meanwhile.
	p.confirmer.run(func(ctx context.Context) error {
		err := p.q.PutStandby(ctx, copied, p.q.LongAfter)
		if err == nil && former != "" && former != copied.Owner { // The node was declared dead, and has rejoined.
			_ = p.q.RemoveStandby(ctx, msgstore.Standby{Entry: h.Entry, Owner: former}) // At worst, it is delivered.
		}
		return err
	}, func(err error) {
		b.writing = false
		if err == nil || former == "" { // A write that has failed may still have been stored.
			b.owner = copied.Owner
		}
		switch {
		case !h.running:
			p.disposeOfStandby(h)
		case err != nil:
			p.q.Log.Warn("cannot store a standby for the message of a long-running handler; its stream cannot be purged meanwhile",
				"kind", h.Kind, "id", h.ID, "err", err)
		case !b.stored:
			p.q.Log.Info("handler is running for a long time", "kind", h.Kind, "id", h.ID)
			b.stored = true
			h.verdict = ack
			p.sendAck(h)
		}
	})
}

// disposeOfStandby removes the standby of a finished message, or lets it stand in for a redelivery.
func (p *puller) disposeOfStandby(h *inFlightMessage) {
	copied, outcome := msgstore.Standby{Entry: h.Entry, Owner: h.standby.owner, Replaces: true}, h.standby.outcome
	write := p.background.run
	if outcome == ack && p.q.ackTracker.isActive.Load() {
		write = p.confirmer.retryCounted
	}

	write(func(ctx context.Context) error {
		if outcome == ack {
			return p.q.RemoveStandby(ctx, copied)
		}
		return p.q.PutStandby(ctx, copied, outcome.delay())
	}, func(err error) {
		if err != nil {
			p.q.Log.Warn("cannot remove or release the standby of a message; it will be redelivered",
				"kind", h.Kind, "id", h.ID, "err", err)
		}
	})
}
