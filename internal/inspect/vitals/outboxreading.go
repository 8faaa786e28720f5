package vitals

import "time"

// This file has no clock and does no I/O.

// OutboxInterval is how often a node reads the oldest row of an outbox.
const OutboxInterval = 3 * time.Second

// OutboxReading is the latest reading of an outbox whose rows have timestamps.
type OutboxReading struct {
	At time.Time // or the start of the monitor, before the first reading

	hasRead bool
	oldest  uint64 // 0 if the outbox is empty
	age     time.Duration
	since   time.Time // when that row was first seen as the oldest
}

// Next returns the reading after r, given the ID and the age of the oldest row. The ID is 0 if there is none.
func (r *OutboxReading) Next(oldest uint64, age time.Duration, now time.Time) *OutboxReading {
	next := &OutboxReading{At: now, hasRead: true, oldest: oldest, age: age, since: now}
	if oldest == r.oldest {
		next.since = r.since
	}
	return next
}

// Report returns the figures of an OutboxReport.
func (r *OutboxReading) Report(now time.Time) OutboxReport {
	report := OutboxReport{HasRead: r.hasRead, SinceRead: now.Sub(r.At)}
	if r.oldest != 0 {
		report.Oldest = max(r.age, 0)
		report.Stalled = r.At.Sub(r.since)
	}
	return report
}
