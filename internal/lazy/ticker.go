package lazy

import (
	"slices"
	"time"
)

// Ticker is a ticker that skips the ticks at which nothing is due, because waking up is most of what an idle process pays
// for. The remaining ticks keep their phase, so they coalesce deadlines and events as those of a [time.Ticker] would.
//
// A loop calls [Ticker.WakeBy] or [Ticker.Wake] before it waits, and [Ticker.Accept] after each receive from C. A Ticker is
// not safe for concurrent use.
//
// A pulse that all timers share would also save wake-ups, but it tripled the time of a failover.
type Ticker struct {
	C <-chan time.Time

	timer    *time.Timer
	interval time.Duration
	origin   time.Time
	first    time.Time // the earliest tick that could have been planned since the previous one
	due      time.Time // zero while no tick is planned
	isNext   bool      // No tick precedes the planned one.
}

// NewTicker returns a Ticker whose first tick comes after one interval.
func NewTicker(interval time.Duration) *Ticker {
	now := time.Now()
	timer := time.NewTimer(interval)
	due := now.Add(interval)
	return &Ticker{C: timer.C, timer: timer, interval: interval, origin: now, first: due, due: due, isNext: true}
}

// Wake plans the next tick.
func (t *Ticker) Wake() { t.WakeBy(time.Time{}) }

// WakeBy plans the first future tick that is not before a deadline, unless an earlier one is planned.
func (t *Ticker) WakeBy(deadline time.Time) {
	if t.isNext {
		return
	}

	now := time.Now()
	due := t.findTickAfter(now)
	if t.due.IsZero() {
		t.first = due
	}

	t.isNext = !deadline.After(due)
	if !t.isNext {
		due = t.findTickAfter(deadline.Add(-time.Nanosecond))
	}

	if t.due.IsZero() || due.Before(t.due) {
		t.due = due
		t.timer.Reset(due.Sub(now))
	}
}

func (t *Ticker) findTickAfter(at time.Time) time.Time {
	return t.origin.Add(at.Sub(t.origin).Truncate(t.interval) + t.interval)
}

// Accept records a tick, and returns how much time was skipped on purpose since the previous one. Any further gap beyond
// one interval means that the process or the loop was held up.
func (t *Ticker) Accept() (skipped time.Duration) {
	skipped = t.due.Sub(t.first)
	t.due = time.Time{}
	t.isNext = false
	return skipped
}

// Stop cancels the planned tick for good.
func (t *Ticker) Stop() { t.timer.Stop() }

// Earliest returns the earliest of some deadlines.
func Earliest(deadlines ...time.Time) time.Time { return slices.MinFunc(deadlines, time.Time.Compare) }
