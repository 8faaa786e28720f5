package failure

import (
	"context"
	"log/slog"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

const (
	// reportInterval is how long a start waits before it says why, and how often it checks whether that has changed.
	reportInterval = 5 * time.Second
	// RepeatInterval is how often an unchanged reason is logged.
	RepeatInterval = 5 * time.Minute

	// RefusalDelay is how long a server stays connected after it has found a reason to give up, so that its peers find
	// that reason too.
	RefusalDelay = 2 * time.Second
)

// Waiter turns the reason why a start is waiting into log lines, and into the error of a canceled start. Both therefore
// give the same advice.
type Waiter struct {
	log       *slog.Logger
	message   string
	checkedAt time.Time
	logged    string // the latest reason
	loggedAt  time.Time
}

// NewWaiter returns a Waiter that logs its reasons as warnings with a message.
func NewWaiter(log *slog.Logger, message string) *Waiter {
	return &Waiter{log: log, message: message, checkedAt: time.Now()}
}

// Pause waits for an interval, or returns [ErrNotReady] with the reason if ctx is done first. It calls explain only if
// it needs the reason, so that function may be slow.
func (w *Waiter) Pause(ctx context.Context, interval time.Duration, explain func() string) error {
	if !natsio.Sleep(ctx, interval) {
		return NotReady(ctx, explain())
	}
	w.Report(explain)
	return nil
}

// Report logs the reason if that is due.
func (w *Waiter) Report(explain func() string) {
	if time.Since(w.checkedAt) < reportInterval {
		return
	}
	reason := explain()
	w.checkedAt = time.Now()
	if reason != w.logged || time.Since(w.loggedAt) >= RepeatInterval {
		w.logged, w.loggedAt = reason, w.checkedAt
		w.log.Warn(w.message, "why", reason)
	}
}

// Postpone keeps the next report from being due. It is for a wait that every healthy start has.
func (w *Waiter) Postpone() { w.checkedAt = time.Now() }
