package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A relay repeats a cancellation if it crashes before it has deleted the row, and by then the ID can belong to a later
// job. So the first attempt stores a receipt that names the jobs which it has found, and every attempt cancels only
// those. A receipt has the form of a tombstone, which all releases ignore.

// receiptMinRetention is how long even a full bucket keeps a receipt.
const receiptMinRetention = 15 * time.Minute

// cancelPacked applies a cancellation from an outbox, and the starts of the same job that precede it there.
func (s *store) cancelPacked(ctx context.Context, starts []cluster.Packed, row cluster.Packed) error {
	var c packedjob.Cancel
	if err := json.Unmarshal(row.Data, &c); err != nil {
		return fmt.Errorf("jobs: decode a cancellation: %w", err)
	}
	for {
		err := s.tryCancelPacked(ctx, starts, c)
		if err == nil {
			return nil
		}
		// After these two errors, another relay has stored the receipt, or the job has changed since it was read.
		if outcome.Ignore(err, jobstore.ErrConflict, ErrNotFound) != nil {
			return fmt.Errorf("jobs: cancel %.200s: %w", c.ID, err)
		}
	}
}

func (s *store) tryCancelPacked(ctx context.Context, starts []cluster.Packed, c packedjob.Cancel) error {
	receipt, err := s.records.Read(ctx, wire.CancelReceiptID(c.Token))
	if err != nil {
		return err
	}
	isFirst := !receipt.Tombstone
	if isFirst {
		if err := s.startWithoutMessages(ctx, starts); err != nil {
			return err
		}
	}
	runs, err := s.readActiveRuns(ctx, string(c.ID))
	if err != nil {
		return err
	}
	if isFirst {
		receipt = s.newCancelReceipt(c.Token, runs)
		if err := s.records.Write(ctx, &receipt); err != nil {
			return err
		}
	}
	return s.cancelListedRuns(ctx, runs, &receipt)
}

// cancelListedRuns cancels the runs that a receipt names. The write checks that again, because runs may be outdated.
func (s *store) cancelListedRuns(ctx context.Context, runs []record, receipt *record) error {
	isListed := func(j *record) bool {
		return slices.Contains(receipt.Digests, identifyRun(j)) || slices.Contains(receipt.Digests, identifyByCreation(j))
	}
	for _, j := range runs {
		if !isListed(&j) {
			continue
		}
		_, err := s.cancelJob(ctx, j.ID, jobrecord.Cancel{Matches: isListed})
		if outcome.Ignore(err, ErrEnded) != nil {
			return err
		}
	}
	return nil
}

func (s *store) newCancelReceipt(token string, runs []record) record {
	receipt := record{ID: wire.CancelReceiptID(token), Tombstone: true, Retention: jobrecord.FinalRetention}
	receipt.Keep = s.now().Add(receiptMinRetention).UTC()
	for _, j := range runs {
		receipt.Digests = append(receipt.Digests, identifyRun(&j))
	}
	return receipt
}

// identifyRun distinguishes a job from the others that have had its ID or belong to its series.
func identifyRun(j *record) string {
	switch {
	case jobrecord.SeriesIDOf(j.ID) != "":
		return digestBytes([]byte(j.ID))
	case j.Notes.Incarnation == "":
		return identifyByCreation(j)
	}
	return j.OutcomeName()
}

// identifyByCreation names a job that has yet to get an incarnation, and still matches it afterwards.
func identifyByCreation(j *record) string { return fmt.Sprint("created ", j.Created) }

// startWithoutMessages creates the records of jobs that are about to be canceled, so that they exist but do not run.
func (s *store) startWithoutMessages(ctx context.Context, starts []cluster.Packed) error {
	entries, err := s.planBatch(starts)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.job == nil {
			return errors.New("only the starts of a job can be sent together with its cancellation")
		}
		e.indexes = nil // Merged starts would get a new run in every attempt.
		err := s.prepareEntry(ctx, e)
		if e.job.mode != "" && packedjob.IsWaiting(err) { // It waits for a plain job, which this cancellation may have to end.
			continue
		}
		if err == nil && e.pointer.IsPointer() {
			err = outcome.Ignore(s.enterRun(ctx, e.job, e.pointer), jobrecord.ErrExists)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readActiveRuns returns the unfinished jobs under an ID, in the order of applyToRuns. It searches no outbox, where it
// would find the starts that follow the cancellation.
func (s *store) readActiveRuns(ctx context.Context, id string) ([]record, error) {
	j, err := s.records.Read(ctx, id)
	if err != nil {
		return nil, err
	}
	runs := []record{j}
	if j.IsPointer() {
		runs = make([]record, 2)
		for i, run := range []jobrecord.SeriesRun{j.Series.Next, j.Series.Current} {
			if runs[i], err = s.readRun(ctx, run); err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(runs, func(j record) bool { return !j.IsActive() }), nil
}
