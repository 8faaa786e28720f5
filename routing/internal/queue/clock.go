package queue

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/lazy"
)

// tickInterval is how often a puller does its periodic work, unless it sleeps.
const tickInterval = 500 * time.Millisecond

// loopClock wakes a puller for its ticks, and for the times between them that its parts have chosen.
//
// An idle puller skips its ticks. Every event is followed by a tick, so only a tick that leaves no chore behind begins a
// sleep. A reconnect and a change of the view are events too.
type loopClock struct {
	ticker      *lazy.Ticker
	ticks       int  // the ticks so far, including those that were skipped
	hasTicked   bool // whether the latest event was a tick
	connected   chan nats.Status
	viewChanged <-chan struct{} // nil while the next tick is planned anyway

	timer   *time.Timer
	timerAt time.Time // zero while the timer is not running
}

func newLoopClock(nc *nats.Conn) loopClock {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	return loopClock{ticker: lazy.NewTicker(tickInterval), connected: nc.StatusChanged(nats.CONNECTED), timer: timer}
}

func (c *loopClock) close(nc *nats.Conn) {
	c.ticker.Stop()
	c.timer.Stop()
	nc.RemoveStatusListener(c.connected)
}

// acceptTick counts a tick that the loop has received.
func (c *loopClock) acceptTick() {
	c.ticks += 1 + int(c.ticker.Accept()/tickInterval)
	c.hasTicked = true
}

// planTick plans the next tick. If the puller may sleep, that is the first tick after one of the deadlines.
func (c *loopClock) planTick(maySleep bool, deadlines ...time.Time) {
	c.hasTicked = false
	if !maySleep {
		c.viewChanged = nil
		c.ticker.Wake()
		return
	}

	for _, deadline := range deadlines {
		c.ticker.WakeBy(deadline)
	}
}

// setTimer makes the timer fire at the earliest of some times. It ignores those that are zero.
func (c *loopClock) setTimer(times ...time.Time) {
	var earliest time.Time
	for _, at := range times {
		if earliest.IsZero() || isDue(at, earliest) {
			earliest = at
		}
	}

	switch {
	case earliest.Equal(c.timerAt):
	case earliest.IsZero():
		c.timer.Stop()
	default:
		c.timer.Reset(time.Until(earliest))
	}
	c.timerAt = earliest
}

// acceptTimer records that the timer has fired.
func (c *loopClock) acceptTimer() { c.timerAt = time.Time{} }

// isDue reports whether a planned time has come. The zero time means that nothing is planned.
func isDue(planned, now time.Time) bool { return !planned.IsZero() && !now.Before(planned) }
