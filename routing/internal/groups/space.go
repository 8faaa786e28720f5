package groups

import (
	"time"

	"github.com/catga/catga-go/internal/pubsub/eventspace"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// This file has the dispatcher's part in keeping a full stream of events usable. Package eventspace has the rules.

// holdRenewal is how often an idle dispatcher stores a checkpoint, to show that its subscriptions still have nodes.
const holdRenewal = 5 * time.Minute

// holdsUntil returns the groupstate.Position.HoldsUntil of an active subscription. A crash can come at any time before the
// next renewal.
func (d *dispatcher) holdsUntil() int64 {
	until := d.clock.Now().Add(groupstate.AbsenceLimit)
	if !d.stopped {
		until = until.Add(holdRenewal)
	}
	return until.UnixMilli()
}

func (d *dispatcher) renewHold() {
	if time.Since(d.nextCheckpoint) > holdRenewal {
		d.dirty = true
	}
}

// startFreeingSpace trims a crowded stream in the background. If one failing event of this group is all that prevents that,
// the event gets its last attempt now.
func (d *dispatcher) startFreeingSpace(b groupstate.Bounds) {
	if d.isFreeingSpace || !eventspace.IsCrowded(b) {
		return
	}

	d.isFreeingSpace = true
	hasSuspect := len(d.findExpendable()) > 0
	d.runAsync(func() func() error {
		var blocker uint64
		if hasSuspect { // The next poll repeats whatever fails.
			blocker, _ = d.Store.Events.FindSoleBlocker(d.ctx)
		} else {
			_ = d.Store.Events.Trim(d.ctx)
		}

		return func() error {
			d.isFreeingSpace = false
			d.endRetries(blocker)
			return nil
		}
	})
}

// findExpendable returns the lines whose first event may lose its remaining retries: it waits for one, their number is
// limited, and its subscription handles other events.
func (q *queues) findExpendable() (lines []*line) {
	for _, k := range q.delayed {
		if l := k.head(); l.mayEnd && l.sub.isHealthy && !k.hasLostRetries {
			lines = append(lines, l)
		}
	}
	return lines
}

// endRetries makes the next attempt at an expendable event its last one, and ends its backoff.
func (q *queues) endRetries(seq uint64) {
	isFound := false
	for _, l := range q.findExpendable() {
		if l.entries[0].seq == seq {
			l.blocksStream = true
			l.RetryAt = 0
			isFound = true
		}
	}
	if isFound {
		q.rescheduleAll()
	}
}
