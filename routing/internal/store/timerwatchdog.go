package store

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/cron"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// The size of the sample that a TimerWatchdog reads in each check.
const timersPerCheck, timerBytesPerCheck = 256, 256 << 10

// TimerWatchdog restarts the timers of suspended jobs that the server has stopped firing, as [Watchdog] does for LATER.
//
// An index of millions of timers would take too much memory. Each check therefore reads the next few timers in
// rotation, and continues only while it finds overdue ones. A TimerWatchdog is not safe for concurrent use.
type TimerWatchdog struct {
	s         *Store
	cursor    uint64    // the last sequence read in the current rotation
	lastCheck time.Time // by the server's clock
}

// NewTimerWatchdog returns a TimerWatchdog. It does nothing between calls of Check.
func (s *Store) NewTimerWatchdog() *TimerWatchdog { return &TimerWatchdog{s: s} }

// Check restarts those of the next timers that were already overdue at the previous Check.
func (w *TimerWatchdog) Check(ctx context.Context) error {
	request, cancel := context.WithTimeout(ctx, streams.RequestTimeout)
	defer cancel()
	info, err := streams.CurrentInfo(request, w.s.JS, w.s.Stream(Waits))
	if err != nil {
		return err
	}
	horizon, restarted := w.lastCheck.Add(-firingTime), 0
	w.lastCheck = info.TimeStamp
	defer func() {
		if restarted > 0 {
			w.s.Log.Warn("restarted overdue timers of jobs; NATS may have been out of storage", "timers", restarted)
		}
	}()
	for before := -1; restarted > before; {
		before = restarted
		page, err := streams.Page(ctx, w.s.NC, w.s.Stream(Waits), streams.Query{
			Seq: w.cursor + 1, NextBySubj: w.s.names.Subject(wire.Timer, ">"), Batch: timersPerCheck, MaxBytes: timerBytesPerCheck,
		})
		if err != nil {
			return err
		}
		for _, m := range page {
			if at, ok := cron.At(m.Header.Get(wire.HeaderSchedule)); ok && laterOf(at, m.Time).Before(horizon) {
				if err := w.s.replace(ctx, replacementFor(m)); streams.IsAccountOrServerFull(err) || err != nil && !streams.IsPermanent(err) {
					return err
				} else if err != nil { // One timer that can never be stored again must not block the others.
					w.s.Log.Error("cannot restart an overdue delayed message", "subject", m.Subject, "err", err)
				}
				restarted++
			}
			w.cursor = m.Seq
		}
		if len(page) == 0 || page[len(page)-1].Pending() == 0 {
			w.cursor = 0
			break
		}
	}
	return nil
}
