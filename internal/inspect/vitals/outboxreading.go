package vitals

import "time"

// This file has no clock and does no I/O.

// OutboxInterval is how often a node reads the oldest row of a SQL outbox.
const OutboxInterval = 3 * time.Second

// OutboxReading is what the relay of a state store has last seen of its outbox.
type OutboxReading struct {
	At  time.Time
	Age time.Duration // of the oldest row, or 0 if there was none
}

// Report returns the figures of an OutboxReport. It returns false if the reading is nil or outdated.
func (r *OutboxReading) Report(now time.Time) (OutboxReport, bool) {
	if r == nil {
		return OutboxReport{}, false
	}

	sinceRead := now.Sub(r.At)
	report := OutboxReport{IsStore: true, HasRead: true, SinceRead: sinceRead, Oldest: r.Age, Stalled: r.Age}
	return report, sinceRead <= maxReadingAge
}
