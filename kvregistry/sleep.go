package kvregistry

import (
	"time"

	"github.com/catga/catga-go/internal/lazy"
	"github.com/catga/catga-go/kvregistry/internal/lease"
)

// The loop sleeps until its next deadline or event. A tick that comes too late can delay a renewal or a verdict, but cannot
// make terms overlap, because the lease expires by its own timer.

// maxSleep bounds how much of a pause of the process can hide in a sleep. A pause that lets a probe time out therefore still
// makes a tick late enough to be noticed.
const maxSleep = probeTimeout - starvedLag

// findDeadline returns when the loop needs its next tick.
func (l *loop) findDeadline(now time.Time) time.Time {
	horizon := now.Add(min(maxSleep, lease.RenewalDelay(l.cfg.Lease, l.cfg.Lease)))
	if l.needsEveryTick(horizon) {
		return now
	}

	deadline := l.detector.FindDeadline(horizon)
	if !l.postponesReads() {
		deadline = l.catchUp.findDeadline(deadline)
	}
	if l.keeper.Own().IsRegistered() {
		return lazy.Earliest(deadline, l.nextRenewal, l.nextHeartbeat)
	}
	return deadline
}

// needsEveryTick reports whether the node is in a transition, or has one of its rare duties before horizon.
func (l *loop) needsEveryTick(horizon time.Time) bool {
	isInTransition := l.changed || l.connection == 0 || !l.isOpen.Load()
	return isInTransition || l.stall.isWriteDue(horizon) || len(l.snapshot.Load().leases.ListDue(horizon)) > 0
}

// excuseSleep keeps the skipped ticks from counting as a pause of the process.
func (l *loop) excuseSleep(skipped time.Duration) {
	l.detector.ExcuseSleep(skipped)
	l.lag.lastTick = l.lag.lastTick.Add(skipped)
}
