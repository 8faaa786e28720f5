package queue

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// A message normally stays unacknowledged for as long as its handler runs, so that it is redelivered ahead of the backlog
// if its node dies. But a stream can be purged only up to its oldest unacknowledged message. When that starts to matter,
// the puller stores a copy in LATER, called a standby, and acknowledges the original.
//
// A standby is named after the incarnation that holds it, and ReleaseStandbys delivers it as soon as that is gone. In case
// nobody does, it is also due after LongAfter, and is replaced three times per period. Only the puller's event loop
// decides about a standby: a worker finishes a message in the same way whether it has one or not.

const defaultLongAfter = time.Minute

func (q *Queue) ticksPerRefresh() int { return int(q.LongAfter / tickInterval / 3) }

// standby is the puller's state for the standby of one message.
type standby struct {
	ticksLeft     int    // until the standby is considered or replaced
	weightAtStart int    // the puller's ackedWeight at the delivery or the last write
	owner         string // the incarnation under whose name a standby may exist; empty if none does
	stored        bool   // whether one is known to exist
	writing       bool
	// outcome is the verdict of the finished message if the standby has replaced the original, and an ack otherwise.
	outcome ackVerdict
}

// footprint is what the unacknowledged messages of a consumer keep in its stream.
type footprint struct {
	delivered uint64 // the last stream sequence that was delivered
	running   int    // the unacknowledged messages
	weight    int    // that of the acknowledged messages behind the oldest of them: see countAcked
	halfFull  bool
}

func footprintOf(c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) footprint {
	finished := int(c.Delivered.Consumer-min(c.AckFloor.Consumer, c.Delivered.Consumer)) - c.NumAckPending
	return footprint{
		delivered: c.Delivered.Stream, running: c.NumAckPending,
		weight:   max(finished, 0) * weightOf(int(s.State.Bytes/max(s.State.Msgs, 1))),
		halfFull: s.Config.MaxBytes > 0 && s.State.Bytes > uint64(s.Config.MaxBytes)/2,
	}
}

// isBlockedBy reports whether the unacknowledged message with a sequence holds up a purge that is needed. One that is
// followed only by running messages holds up nothing.
func (f footprint) isBlockedBy(seq uint64) bool {
	needed := f.weight > purgeThreshold/2 || f.halfFull && f.weight > 0
	return needed && f.delivered >= seq+uint64(f.running)
}

// storeStandbys stores standbys for the messages that hold up a purge, and replaces the standbys that exist. Under a ClusterLimit
// it does nothing, because the early ack would let another message start.
func (p *puller) storeStandbys() {
	if p.clusterLimit() > 0 || p.q.ctx.Err() != nil {
		return
	}
	var long []*inFlightMessage
	for _, h := range p.inFlight {
		b := &h.standby
		if b.ticksLeft--; !h.running || b.writing || !h.admitted.Load() {
			continue
		}
		switch due := b.ticksLeft <= 0; {
		case !h.settled && p.ackedWeight-b.weightAtStart > purgeThreshold/2:
			p.storeStandby(h)
		case due && (b.owner != "" || p.exclusive): // A mailbox is small, and no other node could take its message.
			p.storeStandby(h)
		case due:
			long = append(long, h)
		}
	}
	if len(long) > 0 && p.ticks >= p.nextFootprint {
		p.nextFootprint = p.ticks + p.q.ticksPerRefresh()
		p.storeIfBlocking(long)
	}
}

// storeIfBlocking asks the server what the other nodes have finished behind long-running messages.
func (p *puller) storeIfBlocking(long []*inFlightMessage) {
	var f footprint
	p.runInBackground(func(ctx context.Context) error {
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
	b.ticksLeft, b.weightAtStart, b.writing = p.q.ticksPerRefresh(), p.ackedWeight, true
	p.awaitedWrites++ // If the handler returns meanwhile, the standby has to be removed.
	p.runInBackground(func(ctx context.Context) error {
		err := p.q.PutStandby(ctx, copied, p.q.LongAfter)
		if err == nil && former != "" && former != copied.Owner { // The node was declared dead, and has rejoined.
			_ = p.q.RemoveStandby(ctx, msgstore.Standby{Entry: h.Entry, Owner: former}) // At worst, it is delivered.
		}
		return err
	}, func(err error) {
		p.awaitedWrites--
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
			b.stored, h.verdict = true, ack
			p.sendAck(h)
		}
	})
}

// finishStandby applies the verdict of a finished message to its standby, once no write of it is under way.
func (p *puller) finishStandby(h *inFlightMessage, verdict ackVerdict) {
	if h.standby.outcome = ack; h.standby.stored {
		h.standby.outcome = verdict
	}
	if h.standby.owner != "" && !h.standby.writing {
		p.disposeOfStandby(h)
	}
}

// disposeOfStandby removes the standby of a finished message, or lets it stand in for a redelivery.
func (p *puller) disposeOfStandby(h *inFlightMessage) {
	copied, outcome := msgstore.Standby{Entry: h.Entry, Owner: h.standby.owner, Replaces: true}, h.standby.outcome
	write := p.runInBackground
	if outcome == ack && p.q.acks.isActive.Load() {
		write = p.confirmFinished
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

// ReleaseStandbys delivers the standbys whose incarnation is gone. It is safe to call on several nodes.
func (q *Queue) ReleaseStandbys(ctx context.Context, isGone func(incarnation string) bool) error {
	orphans, err := q.FindStandbys(ctx, isGone)
	if err != nil {
		return err
	}
	return forEachConcurrently(orphans, func(subject string) error { return q.DeliverStandby(ctx, subject) })
}
