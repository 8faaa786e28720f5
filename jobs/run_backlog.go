package jobs

import (
	"context"

	"github.com/catga/catga-go/internal/job/joblink"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/trace"
)

// In a backlog, a short job waits for no request: its record arrives with its message, and its result goes to the
// committer of the bucket, which acknowledges the message once that is stored.

// readRecord returns the record of the job whose message has arrived. One that was read in advance counts only for the
// first run, because nothing but a cancellation is likely to change it before that.
func (w *worker) readRecord(ctx context.Context, id string) (record, error) {
	if entry, ok := joblink.RunOf(ctx).TakeRecord(); ok {
		if j, err := jobstore.Decode(entry); err == nil && j.ID == id && j.IsUntouched() {
			return j, nil
		}
	}
	return w.records.Read(ctx, id)
}

// commitInBackground arranges for the event that ends the run to be stored after the handler has returned, and reports
// whether it has. That is possible if nothing has to follow the write.
func (r *run) commitInBackground(ctx context.Context, e jobrecord.Event) bool {
	link := joblink.RunOf(ctx)
	if _, ok := e.(jobrecord.Finish); !ok || !r.hasYielded || !link.HasBacklog() || r.isAwaitedByMiddleware(ctx) {
		return false
	}
	done := r.applyIfPlain(e)
	return done != nil && link.Defer(func(complete func(error)) {
		r.records.Submit(ctx, done, func(stored bool) {
			if stored {
				r.meter.Observe(&r.loaded, done)
				complete(nil)
				return
			}
			r.hasLingered = true
			go func() { complete(r.storeLastEvent(ctx, e, nil)) }()
		})
	})
}

// isAwaitedByMiddleware reports whether a middleware may rely on the outcome being stored when the handler returns, for
// example to announce it. Only the tracing middleware is known not to. The outcome goes to the same committer either way.
func (w *worker) isAwaitedByMiddleware(ctx context.Context) bool {
	return w.middlewares > 1 || w.middlewares == 1 && trace.WorkflowOf(ctx) == nil
}

// applyIfPlain returns the record after the last event of the run, or nil if more than its write remains to be done.
func (r *run) applyIfPlain(last jobrecord.Event) *record {
	select {
	case r.recordLock <- struct{}{}:
		defer r.unlockRecord()
	default: // The handler has abandoned a step.
		return nil
	}
	if !r.isPlain() {
		return nil
	}
	next, _ := jobrecord.Apply(r.job, last, r.now())
	return next
}

// isPlain reports whether this is the first run of a job that has used no feature of workflows, and that has nobody to
// wake. The caller must hold the record's lock.
func (r *run) isPlain() bool {
	hasWritten := r.claimed || r.lost != nil || !r.loaded.IsUntouched() || r.job.Life.Round != ""
	hasUnsaved := r.progress.Load() != nil || r.undo.armed.Load() || r.deferred.hasSteps() || len(r.deferred.listChildren()) > 0
	hasReceived := r.job.Flow.Queues != nil || r.job.Life.Standby.Queues != nil || len(r.job.Notes.Signals) > 0
	return !hasWritten && !hasUnsaved && !hasReceived && len(r.job.Notes.Waiters) == 0
}
