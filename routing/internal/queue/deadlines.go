package queue

import "time"

// This file has no clock and does no I/O.

const (
	// extensionInterval is how often a node extends the ack deadlines of its messages. It must be a multiple of tickInterval.
	extensionInterval = 3 * time.Second
	ticksPerExtension = int(extensionInterval / tickInterval)
	// ackWait is the ack deadline. It exceeds extensionInterval plus the longest election seen (9.2 s).
	ackWait = 15 * time.Second
	// extendAgainDelay follows an extension out of turn, and covers the messages that were in transit during it.
	extendAgainDelay = 100 * time.Millisecond
	// repeatTicks is the number of ticks that send the verdicts again, because a new leader announces itself before it accepts
	// acks. The last of those ticks still precedes the effect of the release that follows an election.
	repeatTicks = 2
)

// deadlines decides when a puller sends the verdicts of its messages again, which extends the ack deadlines of those in
// progress. No message goes without an extension for longer than extensionInterval.
type deadlines struct {
	extraAt     time.Time // when all deadlines are extended out of turn, or zero
	earlyAt     time.Time // when takeEarly has something to do, or zero
	repeatsLeft int
}

// resend says what a puller has to send again.
type resend int

const (
	resendNothing    resend = iota
	resendVerdicts          // those of the messages in flight
	resendEverything        // the recent acks too: see ackLog
)

// tick returns what is due at the tick with the given number.
func (d *deadlines) tick(number int, hasReconnected bool, now time.Time) resend {
	switch {
	case hasReconnected:
		return d.noteLostVerdicts(now)
	case d.repeatsLeft > 0:
		d.repeatsLeft--
		return resendEverything
	case number%ticksPerExtension == 0:
		return resendVerdicts
	}
	return resendNothing
}

// noteLostVerdicts follows an election or a reconnect, in which NATS may have dropped anything that the node has sent.
func (d *deadlines) noteLostVerdicts(now time.Time) resend {
	d.repeatsLeft = repeatTicks
	d.extraAt = now.Add(extendAgainDelay)
	return resendEverything
}

// noteRelease follows a release, which has shortened the deadlines that this node did not claim in time.
func (d *deadlines) noteRelease(now time.Time) resend {
	d.extraAt = now.Add(extendAgainDelay)
	return resendVerdicts
}

// takeExtra returns what is due between two ticks.
func (d *deadlines) takeExtra(now time.Time) resend {
	if !isDue(d.extraAt, now) {
		return resendNothing
	}
	d.extraAt = time.Time{}
	return resendVerdicts
}

// planEarly is called for a message that has just arrived, and was stored the given time ago.
//
// Until its first extension, a new consumer leader would count the ack deadline of a message from when it was stored. An
// old message therefore needs that extension early. Each one is a replicated write, so the messages of a backlog get none
// if they finish within extendAgainDelay.
func (d *deadlines) planEarly(h *inFlightMessage, age, ackWait time.Duration, now time.Time) {
	if age <= ackWait/2 {
		return
	}

	h.extendFrom = now.Add(extendAgainDelay)
	if d.earlyAt.IsZero() {
		d.earlyAt = h.extendFrom
	}
}

// takeEarly returns the messages whose early extension is due.
func (d *deadlines) takeEarly(inFlight map[uint64]*inFlightMessage, now time.Time) (due []*inFlightMessage) {
	if !isDue(d.earlyAt, now) {
		return nil
	}

	d.earlyAt = time.Time{}
	for _, h := range inFlight {
		switch {
		case h.extendFrom.IsZero() || h.verdict != inProgress:
		case isDue(h.extendFrom, now):
			h.extendFrom = time.Time{}
			due = append(due, h)
		default:
			d.earlyAt = now.Add(extendAgainDelay / 2)
		}
	}
	return due
}

// needsTicks reports whether ticks are due even if no message is in flight.
func (d *deadlines) needsTicks() bool { return d.repeatsLeft > 0 }
