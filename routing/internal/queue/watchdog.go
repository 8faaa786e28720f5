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

// watchdog looks for messages that NATS should have delivered: those behind a consumer on a full server, and overdue ones
// in LATER or WAITS. Only the node that is responsible for a consumer checks it, and one check runs at a time.
type watchdog struct {
	checkOverdue func(context.Context) error // nil unless this node is responsible for LATER or WAITS
	running      bool                        // whether a check is under way
	nextCheck    time.Time                   // counted from the end of the previous one
	failures     natsio.Failures
}

// runIfDue starts a check in the background, which ends with leaveCtx.
func (w *watchdog) runIfDue(leaveCtx context.Context, c *consumer, b *background) {
	if w.running || time.Now().Before(w.nextCheck) {
		return
	}
	if _, mine := c.share(); !mine {
		*w = watchdog{nextCheck: time.Now().Add(watchdogInterval)}
		return
	}
	if natsio.PacerOf(c.q.NC).IsSlowing() && time.Since(w.nextCheck) < maxWatchdogDelay {
		return
	}

	if w.checkOverdue == nil && (c.base == msgstore.Later || c.base == msgstore.Waits) {
		w.checkOverdue = c.q.NewWatchdog(c.base).Check
	}
	w.running = true
	checkOverdue := w.checkOverdue
	b.run(func(context.Context) error {
		storage.ReplaceFrozenLeader(leaveCtx, c.q.JS, c.q.Log, c.stream, c.name())
		if checkOverdue == nil {
			return nil
		}
		return checkOverdue(leaveCtx)
	}, func(err error) {
		w.running = false
		w.nextCheck = time.Now().Add(watchdogInterval)
		level := w.failures.Record(err)
		if err != nil && leaveCtx.Err() == nil && c.q.NC.IsConnected() {
			c.q.Log.Log(leaveCtx, level, "cannot check for overdue delayed messages and schedules; retrying", "err", err)
		}
	})
}
