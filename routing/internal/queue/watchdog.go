package queue

import (
	"context"
	"time"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

// watchdogInterval is the time between two checks for overdue messages in LATER or WAITS.
const watchdogInterval = 10 * time.Second

// watchdogState is the watchdog of a puller for due messages or due timers.
type watchdogState struct {
	check     func(context.Context) error // nil unless this node is responsible
	running   bool                        // whether a check is under way
	nextCheck time.Time                   // counted from the end of the previous one
}

// runWatchdogIfDue starts a background check if this node is responsible for the cluster's due messages.
func (p *puller) runWatchdogIfDue() {
	w := &p.watchdog
	if p.base != msgstore.Later && p.base != msgstore.Waits || p.leaving || w.running || time.Now().Before(w.nextCheck) {
		return
	}
	if _, mine := p.share(); !mine {
		w.check, w.nextCheck = nil, time.Now().Add(watchdogInterval)
		return
	}
	if w.check == nil {
		w.check = p.q.NewWatchdog(p.base).Check
	}
	w.running = true
	check := w.check
	p.startJob(func(context.Context) error { return check(p.leaveCtx) }, func(err error) {
		w.running, w.nextCheck = false, time.Now().Add(watchdogInterval)
		if err != nil && p.leaveCtx.Err() == nil && p.q.NC.IsConnected() {
			p.q.Log.Warn("cannot check for overdue delayed messages and schedules; retrying", "err", err)
		}
	})
}
