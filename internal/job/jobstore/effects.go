package jobstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/timers"
)

// Messages performs the effects that need the queues of a node.
type Messages interface {
	// RepeatFirstMessage sends the message that the record has kept.
	RepeatFirstMessage(ctx context.Context, j *jobrecord.Record) error
	// ResolveDeadLetter replays or drops the dead letter with a sequence, if it is still that of the job.
	ResolveDeadLetter(ctx context.Context, j *jobrecord.Record, seq uint64, replay bool) error
	// ExpediteUndos ends the backoff of the job's message, or replays its dead letter.
	ExpediteUndos(ctx context.Context, j *jobrecord.Record) error
	// CancelChildren cancels the descendants of the job.
	CancelChildren(ctx context.Context, j *jobrecord.Record) error
}

// Perform is the one place that performs the effects of a record. A failure of one does not prevent the others.
func (s *Store) Perform(ctx context.Context, j *jobrecord.Record, e jobrecord.Effects) error {
	err := s.FireTimers(ctx, e.Timers...)
	if e.DropTimer != "" && err == nil { // It would take as long to fail.
		err = timers.Remove(ctx, s.cfg.NC, s.cfg.Cluster, e.DropTimer)
	}
	if e.ClosePages {
		err = errors.Join(err, s.closePages(ctx, j))
	}
	if e.RemovePages {
		err = errors.Join(err, s.removePages(ctx, j))
	}
	if e.RemoveStale {
		err = errors.Join(err, s.removeStalePages(ctx, j))
	}
	if e.RemoveSlots || e.RemoveStale {
		err = errors.Join(err, s.emptySlots(ctx, j, e.RemoveSlots))
	}
	if s.cfg.Messages == nil {
		return err
	}
	if e.Send {
		err = errors.Join(err, s.cfg.Messages.RepeatFirstMessage(ctx, j))
	}
	if seq := cmp.Or(e.Replay, e.DropLetter); seq != 0 {
		err = errors.Join(err, s.cfg.Messages.ResolveDeadLetter(ctx, j, seq, e.Replay != 0))
	}
	if e.Expedite {
		err = errors.Join(err, s.cfg.Messages.ExpediteUndos(ctx, j))
	}
	if e.CancelChildren {
		err = errors.Join(err, s.cfg.Messages.CancelChildren(ctx, j))
	}
	return err
}

// PerformOrWarn is Perform for a caller whose own work is complete. The reconciler repeats what fails.
func (s *Store) PerformOrWarn(ctx context.Context, j *jobrecord.Record, e jobrecord.Effects) {
	if err := s.Perform(ctx, j, e); err != nil && s.cfg.Log != nil {
		s.cfg.Log.Warn("cannot clean up after a job; jobs that wait for it may resume late", "id", j.ID, "err", err)
	}
}

// MayReuseTimer is [timers.MayReuse].
func (s *Store) MayReuseTimer(ctx context.Context, due time.Time) bool {
	ctx, cancel := WithTimeout(ctx)
	defer cancel()
	return timers.MayReuse(ctx, s.cfg.NC, s.cfg.Cluster, due)
}

// FireTimers makes the named timers due. It stops at the first error, because the others would take as long to fail.
func (s *Store) FireTimers(ctx context.Context, names ...string) error {
	for _, name := range names {
		ctx, cancel := WithTimeout(ctx)
		err := timers.Fire(ctx, s.cfg.NC, s.cfg.Cluster, name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
