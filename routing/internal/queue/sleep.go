package queue

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/lazy"
)

// sleepState lets an idle puller skip its ticks. Every event is followed by a tick, so only a tick that leaves no chore
// behind begins a sleep.
type sleepState struct {
	ticker      *lazy.Ticker
	connected   chan nats.Status
	viewChanged <-chan struct{} // nil while the next tick is planned anyway
	hasTicked   bool            // The latest event was a tick.
}

func newSleepState(nc *nats.Conn) sleepState {
	return sleepState{ticker: lazy.NewTicker(tickInterval), connected: nc.StatusChanged(nats.CONNECTED)}
}

func (s *sleepState) close(nc *nats.Conn) {
	s.ticker.Stop()
	nc.RemoveStatusListener(s.connected)
}

// acceptTick precedes onTick, so that no change of the view can fall between the two.
func (p *puller) acceptTick() {
	p.ticks += int(p.sleep.ticker.Accept() / tickInterval)
	p.sleep.hasTicked = true
	if p.runner != nil { // Only a work queue has a ClusterLimit to follow.
		p.sleep.viewChanged = p.q.ViewChanged()
	}
}

// planTick is called before the event loop waits.
func (p *puller) planTick() {
	s := &p.sleep
	maySleep := s.hasTicked && !p.hasChores()
	s.hasTicked = false
	if !maySleep {
		s.viewChanged = nil
		s.ticker.Wake()
		return
	}

	s.ticker.WakeBy(p.watchdog.nextCheck)
	if p.window.outstanding > 0 {
		s.ticker.WakeBy(p.window.lastRequest.Add(pullTimeout))
	}
}

// hasChores reports whether onTick has more to do than to run the watchdog and to time out requests.
func (p *puller) hasChores() bool {
	holdsMessages := len(p.inFlight) > 0 || len(p.overflow.bySeq) > 0 || p.fetch.awaited > 0
	isCleaningUp := len(p.recentAcks) > 0 || !p.purgeTimer.dueAt.IsZero()
	isRecovering := p.repeatsLeft > 0 || len(p.stoppedPulls) > 0 || p.releaseRequest.covered < p.reconnects
	return holdsMessages || isCleaningUp || isRecovering || p.runs.hasSpareWorkers()
}
