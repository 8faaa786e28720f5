package queue

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/storage"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const (
	// watchdogInterval is the time between two checks of a consumer.
	watchdogInterval = 10 * time.Second
	// maxWatchdogDelay is how long the outage of a large cluster can postpone a check.
	maxWatchdogDelay = 30 * time.Second
)

// watchdogState is the watchdog of a puller. It looks for messages that NATS should have delivered: those behind a
// consumer on a full server, and overdue ones in LATER or WAITS.
type watchdogState struct {
	checkOverdue func(context.Context) error // nil unless this node is responsible for LATER or WAITS
	running      bool                        // whether a check is under way
	nextCheck    time.Time                   // counted from the end of the previous one
	failures     natsio.Failures
}

// runWatchdogIfDue starts a background check if this node is responsible for the consumer.
func (p *puller) runWatchdogIfDue() {
	w := &p.watchdog
	if p.leaving || w.running || time.Now().Before(w.nextCheck) {
		return
	}
	if _, mine := p.share(); !mine {
		*w = watchdogState{nextCheck: time.Now().Add(watchdogInterval)}
		return
	}
	if natsio.PacerOf(p.q.NC).IsSlowing() && time.Since(w.nextCheck) < maxWatchdogDelay {
		return
	}

	if w.checkOverdue == nil && (p.base == msgstore.Later || p.base == msgstore.Waits) {
		w.checkOverdue = p.q.NewWatchdog(p.base).Check
	}
	w.running = true
	checkOverdue := w.checkOverdue
	p.runInBackground(func(context.Context) error {
		storage.ReplaceFrozenLeader(p.leaveCtx, p.q.JS, p.q.Log, p.stream, p.name())
		if checkOverdue == nil {
			return nil
		}
		return checkOverdue(p.leaveCtx)
	}, func(err error) {
		w.running = false
		w.nextCheck = time.Now().Add(watchdogInterval)
		level := w.failures.Record(err)
		if err != nil && p.leaveCtx.Err() == nil && p.q.NC.IsConnected() {
			p.q.Log.Log(p.leaveCtx, level, "cannot check for overdue delayed messages and schedules; retrying", "err", err)
		}
	})
}
