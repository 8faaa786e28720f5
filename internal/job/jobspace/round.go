package jobspace

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/wire"
)

// round is one turn of a node at sweeping. After an error, its cursor is at the beginning of the batch that has failed.
type round struct {
	bucket *bucket
	stride *uint64 // see bucket.scan
	cursor cursor
	usage  usage
	need   int64 // the bytes that are left to free
}

// pass is one of the two walks through the bucket.
type pass struct {
	position *position
	keepsIDs bool  // It shrinks large jobs instead of removing any.
	until    int64 // It ends when round.need has fallen to this value.
}

// run frees space, and reports whether it has run out of time.
func (r *round) run(ctx context.Context) (isCutShort bool, err error) {
	begin := time.Now()
	deadline := begin.Add(roundDuration)

	// The first search of a large bucket can take a minute, and may find nothing. If that would block writes, a bucket that
	// holds its share of IDs removes the oldest meanwhile.
	mustNotWait := r.usage.isDense() && r.usage.isUrgent(r.need)
	shrinkBy := deadline
	if mustNotWait {
		shrinkBy = begin.Add(roundDuration / 2)
	}
	isCutShort, err = r.walk(ctx, pass{position: &r.cursor.Shrinking, keepsIDs: true}, shrinkBy)
	continuesSearch := isCutShort && !mustNotWait
	if err != nil || r.need <= 0 || continuesSearch {
		return isCutShort, err
	}

	if !r.usage.isDense() {
		if isCutShort, err := r.countYoung(ctx, deadline); isCutShort || err != nil {
			return isCutShort, err
		}
	}
	removal := pass{position: &r.cursor.position, until: r.need - r.cursor.mayForget(r.usage, r.need)}
	isRemovalCutShort, err := r.walk(ctx, removal, deadline)
	return isCutShort || isRemovalCutShort, err
}

// walk advances a pass until it has freed enough, has reached the entries that are too young, or is cut short by the
// deadline. It completes at least one batch.
func (r *round) walk(ctx context.Context, p pass, deadline time.Time) (isCutShort bool, err error) {
	plan := planner{relatives: map[string]relative{}, removed: map[string]bool{}}
	for r.need > p.until {
		batch, err := r.bucket.scan(ctx, p.position.Next, r.stride, r.usage.now)
		if err != nil {
			return false, err
		}
		firstYoung := slices.IndexFunc(batch, func(e entry) bool { return r.usage.now.Sub(e.stored) < minAge })
		isLast := firstYoung >= 0 || len(batch) == 0
		if firstYoung >= 0 {
			batch = batch[:firstYoung]
		}

		if err := r.sweepBatch(ctx, p, &plan, batch); err != nil || isLast {
			return false, err
		}
		if !time.Now().Before(deadline) {
			return r.need > p.until, nil
		}
	}
	return false, nil
}

func (r *round) sweepBatch(ctx context.Context, p pass, plan *planner, batch []entry) error {
	for i, e := range batch {
		if p.keepsIDs && e.savesWithID() == 0 {
			batch[i].class = needed
			batch[i].related = nil
		}
	}
	if err := r.bucket.readRelatives(ctx, batch, plan.relatives); err != nil {
		return err
	}

	next, need := *p.position, r.need
	var shrunk, removed []entry
	for _, e := range batch {
		if need <= p.until {
			break
		}
		v := plan.decide(e)
		next.advance(e, v, r.usage)
		switch {
		case v != remove:
		case p.keepsIDs && e.shrinking != nil:
			shrunk = append(shrunk, e)
			need -= e.savesWithID()
		default:
			removed = append(removed, e)
			need -= e.size
		}
	}

	if err := r.shrinkAll(ctx, shrunk); err != nil {
		return err
	}
	if err := flight.ForEach(maxRequests, len(removed), func(i int) error { return r.bucket.remove(ctx, removed[i]) }); err != nil {
		return err
	}
	for _, e := range slices.Concat(shrunk, removed) {
		r.cursor.noteLoss(e, p.keepsIDs, r.usage)
	}
	*p.position = next
	r.need = need
	return nil
}

func (r *round) shrinkAll(ctx context.Context, entries []entry) error {
	entries, err := r.omitRevived(ctx, entries)
	if err != nil {
		return err
	}

	isRefused := make([]bool, len(entries))
	err = flight.ForEach(maxRequests, len(entries), func(i int) error {
		e := entries[i]
		if err := r.bucket.removeAttachments(ctx, e, r.usage.now); err != nil {
			return err
		}
		err := r.bucket.replaceShrunk(ctx, e, e.seq, r.usage.now)
		if natsio.IsFull(err) {
			isRefused[i] = true
			return nil
		}
		return err
	})

	for i, e := range entries {
		if isRefused[i] && err == nil {
			err = r.shrinkInFullBucket(ctx, e)
		}
	}
	return err
}

// shrinkInFullBucket shrinks a record although NATS has refused that for lack of space, as a full account or a full
// replicated stream does. Unless others have made room since, the only way is to delete the record and store it again. Its ID
// is unknown in between, and is lost if the second write fails too.
func (r *round) shrinkInFullBucket(ctx context.Context, e entry) error {
	err := r.bucket.replaceShrunk(ctx, e, e.seq, r.usage.now)
	if !natsio.IsFull(err) {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*natsio.RequestTimeout)
	defer cancel()
	if err := r.bucket.remove(ctx, e); err != nil {
		return err
	}
	if err = r.bucket.replaceShrunk(ctx, e, 0, r.usage.now); err != nil {
		r.cursor.noteLoss(e, false, r.usage)
	}
	if natsio.IsFull(err) { // The deletion has made progress.
		return nil
	}
	return err
}

// omitRevived leaves out the records that the census hides, because a write would make them visible.
func (r *round) omitRevived(ctx context.Context, entries []entry) ([]entry, error) {
	isCounted := func(e entry) bool { return e.shrinking.record.IsCounted() }
	if !slices.ContainsFunc(entries, isCounted) {
		return entries, nil
	}

	m, _, err := r.bucket.read(ctx, wire.JobCensusKey)
	c := census.Decode(m.Data, m.Seq)
	return slices.DeleteFunc(entries, func(e entry) bool { return isCounted(e) && c.Excludes(e.seq) }), err
}

// countYoung reads the entries that the shrinking pass has had to stop at, unless it is cut short by the deadline.
func (r *round) countYoung(ctx context.Context, deadline time.Time) (isCutShort bool, err error) {
	y := &r.cursor.Young
	y.Next = max(y.Next, r.cursor.Shrinking.Next)
	for y.Next <= r.usage.lastSeq && r.cursor.mayForget(r.usage, r.need) > 0 {
		if isCutShort {
			return true, nil
		}
		batch, err := r.bucket.scan(ctx, y.Next, r.stride, r.usage.now)
		if err != nil || len(batch) == 0 {
			return false, err
		}
		y.count(batch, r.usage.now)
		isCutShort = !time.Now().Before(deadline)
	}
	return false, nil
}
