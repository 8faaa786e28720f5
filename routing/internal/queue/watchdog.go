package queue

import (
	"context"
	"time"

	"github.com/catga/catga-go/routing/internal/store"
)

// watchdogInterval is the time between two checks for overdue messages in LATER.
const watchdogInterval = 10 * time.Second

// watchdogState is the store.Watchdog of the puller for due messages.
type watchdogState struct {
	*store.Watchdog           // nil unless this node is responsible
	running         bool      // whether a check is under way
	nextCheck       time.Time // counted from the end of the previous one
}

// runWatchdogIfDue starts a background check if this node is responsible for the cluster's due messages.
func (p *puller) runWatchdogIfDue() {
	w := &p.watchdog
	if p.base != store.Later || p.leaving || w.running || time.Now().Before(w.nextCheck) {
		return
	}
	if _, mine := p.share(); !mine {
		w.Watchdog, w.nextCheck = nil, time.Now().Add(watchdogInterval)
		return
	}
	if w.Watchdog == nil {
		w.Watchdog = p.q.NewWatchdog()
	}
	w.running = true
	watchdog := w.Watchdog
	p.startJob(func(context.Context) error { return watchdog.Check(p.leaveCtx) }, func(err error) {
		w.running, w.nextCheck = false, time.Now().Add(watchdogInterval)
		if err != nil && p.leaveCtx.Err() == nil && p.q.NC.IsConnected() {
			p.q.Log.Warn("cannot check for overdue delayed messages and schedules; retrying", "err", err)
		}
	})
}
