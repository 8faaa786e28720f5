package reconcile

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobsearch"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// The reconcilers of all kinds take turns at updating the census, with a compare-and-swap. An update covers the writes up
// to the entry that it replaces. Its success therefore proves that no server has lost those writes in the meantime, and
// has given their sequences to other jobs.
//
// A revision leaves the census when a later write names it as the one that it has replaced. That misses a revision whose
// successor was gone before a survey or the index described it. The listed revisions are therefore read again whenever
// that may have happened: a write has replaced a revision that the census does not know, or the census has fallen behind.

const (
	// censusInterval is well below jobrecord.MinRetention, so the census drops a job before its last record is removed.
	censusInterval = 2 * Interval
	// maxCensusLag is the age from which a write may have been removed before a survey sees it, with a margin.
	maxCensusLag = jobrecord.MinRetention / 2
	// surveyBudget is the time after which an update begins no further step, and censusTimeout limits its reads.
	surveyBudget, censusTimeout = time.Second, 10 * time.Second
	// minSurveyStep and maxSurveyStep bound the sequences of a step, which halves after an error.
	minSurveyStep, maxSurveyStep = 1 << 7, 1 << 15
	// maxCensusBytes holds about 250,000 scattered revisions, or a backlog of millions. A larger census stops advancing.
	maxCensusBytes = 256 << 10
	// An update rereads this many of the newest listed records, and of the others in rotation.
	recountReads, recountBytes = 1024, 4 << 20
)

// censusTaker keeps the census current. It is not safe for concurrent use.
type censusTaker struct {
	records *jobstore.Store
	index   *jobsearch.Index

	step      uint64 // how many sequences the next step of a survey covers
	written   uint64 // the revision of the census that this taker has last stored
	restingAt uint64 // the last sequence of the bucket, if nothing is left to do until that changes

	recountFrom uint64 // where the rotation continues
	passesLeft  int    // how often it has to reach the end before the recount is complete
}

func newCensusTaker(records *jobstore.Store, index *jobsearch.Index) *censusTaker {
	return &censusTaker{records: records, index: index, step: maxSurveyStep, passesLeft: 1}
}

// CompleteCensus makes the census cover every write that has preceded the call.
func CompleteCensus(ctx context.Context, records *jobstore.Store, index *jobsearch.Index) error {
	t := newCensusTaker(records, index)
	goal := uint64(0) // the revision of an entry of the census that was stored during the call
	for {
		c, err := records.ReadCensus(ctx)
		if err != nil {
			return err
		}
		if goal != 0 && c.Through >= goal {
			return nil
		}

		if goal == 0 {
			if err = records.WriteCensus(ctx, &c); err == nil {
				goal = c.Revision
			}
		} else {
			err = t.update(ctx, &c, c.Revision+1) // Claiming a later write makes it store the census in any case.
		}
		if err := outcome.Ignore(err, jobstore.ErrConflict); err != nil {
			return err
		}
	}
}

// updateIfDue updates the census, given the last sequence of the bucket. It makes no request in an idle cluster.
func (t *censusTaker) updateIfDue(ctx context.Context, last uint64) error {
	if last == t.restingAt {
		return nil
	}
	c, err := t.records.ReadCensus(ctx)
	if err != nil {
		return err
	}

	isTurnTaken := c.Revision != t.written && t.records.Age(c.Changed) < censusInterval
	if isTurnTaken {
		return nil
	}
	return outcome.Ignore(t.update(ctx, &c, max(last, c.Revision)), jobstore.ErrConflict)
}

// update advances c and stores it. Whatever it has found out before an error is stored too.
func (t *censusTaker) update(ctx context.Context, c *jobstore.StoredCensus, last uint64) error {
	before := c.Census
	hasUncovered := c.Revision > c.Through+1 // Otherwise, nothing lies between the last two entries of the census.
	hasLater := last > c.Revision
	if (hasUncovered || hasLater) && t.records.Age(c.Changed) > maxCensusLag {
		t.beginRecount()
	}

	reconnects := t.index.NC.Stats().Reconnects
	readErr := t.readChanges(ctx, c, last)
	if t.index.NC.Stats().Reconnects != reconnects { // A restart can have undone the writes that have replaced revisions.
		return readErr
	}

	hasAdvanced := hasUncovered && c.Through > before.Through
	needsMarker := hasLater && c.Through == c.Revision
	if hasAdvanced || needsMarker || !slices.Equal(c.Listed, before.Listed) {
		err := t.records.WriteCensus(ctx, c)
		t.written = c.Revision
		return errors.Join(readErr, err)
	}

	if readErr == nil && t.passesLeft == 0 {
		t.restingAt = last
	}
	return readErr
}

func (t *censusTaker) readChanges(ctx context.Context, c *jobstore.StoredCensus, last uint64) error {
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()

	if err := t.surveyWrites(ctx, c, last); err != nil {
		t.step = max(t.step/2, minSurveyStep)
		return err
	}
	t.step = min(t.step*2, maxSurveyStep)
	return t.recountListed(ctx, c)
}

// surveyWrites advances c towards its own revision.
func (t *censusTaker) surveyWrites(ctx context.Context, c *jobstore.StoredCensus, last uint64) error {
	if c.Through+1 == c.Revision {
		c.Through = c.Revision
	}

	limit := min(maxCensusBytes, int(t.index.NC.MaxPayload()/4))
	begin := time.Now()
	for c.Through < c.Revision && time.Since(begin) < surveyBudget && len(c.Encode()) < limit {
		// The sequences of an old bucket are mostly gaps.
		first, err := t.readNext(ctx, []uint64{c.Through + 1})
		if err != nil {
			return err
		}
		high := min(first[0].Seq-1+min(t.step, uint64(limit)), c.Revision)

		counted, replaced, err := t.index.Survey(ctx, min(first[0].Seq, high), high, last)
		if err != nil {
			return err
		}
		known := c.Listed.Union(counted)
		if len(replaced.Without(known)) > 0 || t.records.Age(first[0].Time) > maxCensusLag {
			t.beginRecount()
		}
		c.Listed = known.Without(replaced)
		c.Through = high
	}
	return nil
}

// beginRecount has every listed record read again. The rotation may be anywhere, so it has to reach the end twice.
func (t *censusTaker) beginRecount() { t.passesLeft = 2 }

// recountListed drops the listed revisions that are gone, as far as its budget allows.
func (t *censusTaker) recountListed(ctx context.Context, c *jobstore.StoredCensus) error {
	if t.passesLeft == 0 {
		return nil
	}

	// The newest jobs are the likeliest to have ended.
	newest := c.Listed.FindNewest(recountReads)
	next, err := t.recount(ctx, c, newest)
	if err != nil {
		return err
	}
	if newest == 0 && next == 0 {
		t.passesLeft = 0
		return nil
	}

	next, err = t.recount(ctx, c, t.recountFrom)
	if err != nil {
		return err
	}
	t.recountFrom = next
	if next == 0 {
		t.passesLeft--
	}
	return nil
}

// recount reads the listed records from a sequence on. It returns where to continue, or 0 if it has reached the end.
func (t *censusTaker) recount(ctx context.Context, c *jobstore.StoredCensus, from uint64) (uint64, error) {
	var gone []census.Range
	defer func() { c.Listed = c.Listed.Without(census.NewSet(gone)) }()

	perRound := t.index.NewSearch(jobsearch.Query{}).ReadsPerRound()
	for reads, bytes := 0, 0; reads < recountReads && bytes < recountBytes; reads += perRound {
		seqs := c.Listed.ListFrom(from, perRound)
		if len(seqs) == 0 {
			return 0, nil
		}
		found, err := t.readNext(ctx, seqs)
		if err != nil {
			return 0, err
		}

		for i, m := range found {
			switch {
			case m.Seq > seqs[i]:
				gone = append(gone, census.Range{Low: seqs[i], High: m.Seq - 1})
			case !jobsearch.MayBeCounted(m):
				gone = append(gone, census.Range{Low: m.Seq, High: m.Seq})
			}
			from = max(from, seqs[i]+1, m.Seq)
			bytes += len(m.Data)
		}
	}
	return from, nil
}

// readNext returns the first message at or after each sequence. There always is one, because the census itself follows.
func (t *censusTaker) readNext(ctx context.Context, seqs []uint64) ([]read.Message, error) {
	found, err := read.NextEach(ctx, t.index.NC, t.index.Cluster.Stream(wire.Jobs), seqs)
	if err == nil && slices.ContainsFunc(found, func(m read.Message) bool { return m.Seq == 0 }) {
		return nil, jobsearch.ErrCutShort
	}
	return found, err
}
