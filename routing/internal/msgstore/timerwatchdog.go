package msgstore

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// TimerWatchdog restarts the timers of suspended jobs that the server has stopped firing, as [Watchdog] does for LATER.
// It is not safe for concurrent use.
type TimerWatchdog struct {
	index     dueIndex
	lastCheck time.Time // by the server's clock
}

// NewTimerWatchdog returns a TimerWatchdog. It does nothing between calls of Check.
func (s *Store) NewTimerWatchdog() *TimerWatchdog {
	return &TimerWatchdog{index: s.newDueIndex(&s.waitsUsage)}
}

// Check restarts the timers that were already overdue at the previous Check.
func (w *TimerWatchdog) Check(ctx context.Context) error {
	s := w.index.s
	request, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	info, err := read.CurrentInfo(request, s.JS, s.Stream(Waits))
	if err != nil {
		return err
	}
	horizon := w.lastCheck.Add(-firingTime)
	w.lastCheck = info.TimeStamp
	w.index.resetIfOutdated(info.State, 0)
	if err := w.index.update(ctx, info.State, func(read.Message) {}); err != nil {
		return err
	}
	restarted, err := w.index.restartOverdue(ctx, horizon)
	if restarted > 0 {
		s.Log.Warn("restarted overdue timers of jobs; NATS may have been out of storage", "timers", restarted)
	}
	return err
}
