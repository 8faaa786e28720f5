package queue

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"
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
	weightAtStart int    // the puller's acknowledged weight at the delivery or the last write
	owner         string // the incarnation under whose name a standby may exist; empty if none does
	stored        bool   // whether one is known to exist
	writing       bool
	// outcome is the verdict of the finished message if the standby has replaced the original, and an ack otherwise.
	outcome ackVerdict
}

// standbyStep is what a tick does about the standby of a message.
type standbyStep int

const (
	leaveStandby    standbyStep = iota
	writeStandby                // store or replace it
	writeIfBlocking             // ask the server whether the message holds up a purge: see footprint
)

// tickStandby returns what to do for a message at a tick, given the weight that its puller has acknowledged so far.
func (h *inFlightMessage) tickStandby(ackedWeight int, isMailbox bool) standbyStep {
	b := &h.standby
	b.ticksLeft--
	if !h.running || b.writing || !h.admitted.Load() {
		return leaveStandby
	}

	switch {
	case !h.settled && ackedWeight-b.weightAtStart > purgeThreshold/2:
		return writeStandby
	case b.ticksLeft > 0:
		return leaveStandby
	case b.owner != "" || isMailbox: // A mailbox is small, and no other node could take its message.
		return writeStandby
	}
	return writeIfBlocking
}

// finish applies the verdict of a finished message, and reports whether its standby can be disposed of now. If a write is
// under way, that has to wait for its end.
func (b *standby) finish(verdict ackVerdict) (mustDispose bool) {
	b.outcome = ack
	if b.stored {
		b.outcome = verdict
	}
	return b.owner != "" && !b.writing
}

// footprint is what the unacknowledged messages of a consumer keep in its stream.
type footprint struct {
	delivered uint64 // the last stream sequence that was delivered
	running   int    // the unacknowledged messages
	weight    int    // that of the acknowledged messages behind the oldest of them: see weightOf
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
	isHeavy := f.weight > purgeThreshold/2
	needsSpace := f.halfFull && f.weight > 0
	return (isHeavy || needsSpace) && f.delivered >= seq+uint64(f.running)
}

// ReleaseStandbys delivers the standbys whose incarnation is gone. It is safe to call on several nodes.
func (q *Queue) ReleaseStandbys(ctx context.Context, isGone func(incarnation string) bool) error {
	orphans, err := q.FindStandbys(ctx, isGone)
	if err != nil {
		return err
	}
	return forEachConcurrently(orphans, func(subject string) error { return q.DeliverStandby(ctx, subject) })
}
