package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobrun"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
)

// This file has the writes of checkpoints, which go to the record until it is full, and then to pages.

const (
	// pageBytes is the size from which a page is full.
	pageBytes = 8 << 10
	// inlineCheckpoints is how many checkpoints stay in the record even if they exceed pageBytes. A short job
	// therefore needs no pages.
	inlineCheckpoints = 32
)

// loadCheckpoints reads what earlier runs have stored. It must be called before any write.
func (w *recordWriter) loadCheckpoints(ctx context.Context) (all jobrecord.Checkpoints, err error) {
	if w.pages, err = w.records.ReadPages(ctx, w.loaded); err != nil {
		return all, err
	}
	all = jobstore.CollectCheckpoints(w.loaded, w.pages)
	if w.loaded.Flow.Queues != nil {
		w.received = countReceived(w.loaded, all.Steps)
	}
	return all, nil
}

// saveCheckpoints stores c, together with the deferred checkpoints. It ignores the cancellation of ctx, because the
// effects have already happened and would be repeated.
func (w *recordWriter) saveCheckpoints(ctx context.Context, c jobrecord.Checkpoints) error {
	ctx, done := jobrun.WaitForNATS(context.WithoutCancel(ctx))
	defer done()
	if err := w.lockUnlessDone(ctx); err != nil {
		return err
	}
	defer w.unlock()
	deferred, err := w.spillDeferred(ctx)
	if err != nil {
		return err
	}
	if !deferred.IsEmpty() {
		c = jobrecord.Merge(deferred, c)
	}
	if c.IsEmpty() {
		return w.lost
	}
	return w.appendCheckpoints(ctx, c)
}

// spillDeferred stores deferred checkpoints until the rest fits in the caller's own write, and returns that rest. The
// caller must hold the lock.
func (w *recordWriter) spillDeferred(ctx context.Context) (jobrecord.Checkpoints, error) {
	for {
		batch, more := w.checkpoints.nextBatch()
		if !more {
			return batch, nil
		}
		if err := w.appendCheckpoints(ctx, batch); err != nil {
			return jobrecord.Checkpoints{}, err
		}
	}
}

// appendCheckpoints adds c to the record or to the last page. The caller must hold the lock.
func (w *recordWriter) appendCheckpoints(ctx context.Context, c jobrecord.Checkpoints) (err error) {
	inline := w.staysInRecord(c)
	if inline {
		err = w.write(ctx, jobrecord.Save{Add: c})
	}
	if !inline || errors.Is(err, cluster.ErrTooLarge) && int64(c.EstimateSize()) < w.node.Conn().MaxPayload() {
		err = w.appendToPage(ctx, c)
	}
	if err == nil {
		w.checkpoints.markStored(c)
	}
	return err
}

// staysInRecord reports whether c belongs in the record and not in a page.
func (w *recordWriter) staysInRecord(c jobrecord.Checkpoints) bool {
	switch {
	case w.pages != nil:
		return false
	case w.steps.reachedWait.Load(): // Signals need the space.
		return w.job.EstimateSize()+c.EstimateSize() < pageBytes
	}
	return len(w.job.Steps)+len(w.job.Children) < inlineCheckpoints || w.job.EstimateSize() < pageBytes
}

func (w *recordWriter) appendToPage(ctx context.Context, c jobrecord.Checkpoints) error {
	if w.pages == nil {
		if err := w.write(ctx, jobrecord.Save{Paged: true}); err != nil {
			return err
		}
		w.pages = []jobstore.Page{{}}
	}
	last := len(w.pages) - 1
	next := w.pages[last]
	next.Checkpoints = jobrecord.Merge(next.Checkpoints, c)
	next.Full = next.EstimateSize() >= pageBytes
	if err := w.replacePage(ctx, w.job, last, next); err != nil {
		return err
	}
	if next.Full {
		w.pages = append(w.pages, jobstore.Page{})
	}
	return nil
}

// replacePage stores one of the run's pages with the retention of j. If another run has written it, this run stops.
func (w *recordWriter) replacePage(ctx context.Context, j *record, n int, p jobstore.Page) error {
	for w.lost == nil {
		err := w.records.WritePage(ctx, j, n, &p)
		switch {
		case err == nil:
			w.pages[n] = p
		case errors.Is(err, cluster.ErrFull) && natsio.Backoff(ctx, time.Second):
			continue // Space frees up as old records expire.
		case errors.Is(err, cluster.ErrTooLarge):
			return cluster.Permanent(err)
		case errors.Is(err, jobstore.ErrConflict):
			if p.Revision, err = w.resolvePageConflict(ctx, n); err == nil {
				continue
			}
		}
		return err
	}
	return w.lost
}

// resolvePageConflict returns the current revision of a page if the reconciler has only extended its retention. Otherwise
// it returns the error that stops the run.
func (w *recordWriter) resolvePageConflict(ctx context.Context, n int) (revision uint64, _ error) {
	// The read precedes the proof of ownership, so the run never adopts a revision with which a successor has fenced it off.
	current, readErr := w.records.ReadPage(ctx, w.job, n)
	if err := w.write(ctx, jobrecord.Save{}); err != nil { // This reveals a cancellation or a takeover.
		return 0, err
	}
	if readErr != nil || current.Revision <= w.pages[n].Revision || !current.HasSameContent(&w.pages[n]) {
		// This run owns the job, but an earlier one may have stored a step late. The next run reads it.
		return 0, w.control.stop(cluster.Snooze(0))
	}
	w.pages[n] = current
	return current.Revision, nil
}

// preparePages readies the pages for a period without a run, and adds the matching change of the record to save. next is
// the record that is about to be written. The caller must hold the lock.
func (w *recordWriter) preparePages(ctx context.Context, next *record, save *jobrecord.Save) error {
	for n, p := range w.pages {
		if p.Revision != 0 && time.Until(p.Expires) < next.TTL(w.now()) {
			if err := w.replacePage(ctx, next, n, p); err != nil {
				return fmt.Errorf("extend the retention of the steps: %w", err)
			}
		}
		if w.pages[n].Revision != 0 {
			save.Pages++
		}
	}
	return nil
}
