package jobsearch

import (
	"context"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A message costs several times less in a batched read than with a request of its own. But for each batch, the server visits
// every subject of the bucket, and accepts no writes meanwhile. Batches are therefore few and large.
const (
	maxBatch, maxBatchBytes = 16 << 10, 16 << 20
	// maxBatchedEntries is the size of the largest bucket that is read in batches. It keeps that pause to about 100 ms.
	maxBatchedEntries = 250_000
	// A batch needs minBatch wanted messages, and one more for each entriesPerMessage entries of the bucket.
	minBatch, entriesPerMessage = 128, 40
	// maxSpread limits the sequences per wanted message, because a batch also transfers those that the index rules out.
	maxSpread = 6
	// maxBatchesToEnd ends visitToEnd if the bucket grows faster than the link can carry it.
	maxBatchesToEnd = 10
)

// planBatch returns the position of the lowest span that the next batch covers, and the number of sequences in the spans
// from there on. That number is 0 if they have to be read individually.
func (q *Search) planBatch() (bottom, wanted int) {
	if !q.MayBatch || q.entries > maxBatchedEntries || !q.isIndexed { // Without the index, a span may be almost empty.
		return 0, 0
	}

	bottom = len(q.spans)
	for bottom > 0 && q.spans[bottom-1].match == nil && wanted < maxBatch {
		bottom--
		wanted += int(q.spans[bottom].high-q.spans[bottom].low) + 1
	}
	if wanted < minBatch+int(q.entries/entriesPerMessage) {
		return 0, 0
	}

	// Without tags, the index rules out only the sequences that were replaced, which cost nothing.
	if covered := q.Position() - q.spans[bottom].low + 1; len(q.tags) > 0 && covered > maxSpread*uint64(wanted) {
		return 0, 0
	}
	return bottom, wanted
}

// readBatch reads the spans from a position on, lowest first. Those that it does not reach stay on top of the stack.
func (q *Search) readBatch(ctx context.Context, bottom, wanted int) error {
	unread := q.spans[bottom:]
	batch, err := read.Page(read.ProveAbsence(ctx), q.NC, q.Cluster.Stream(wire.Jobs), read.Query{
		Seq: unread[0].low, NextBySubj: ">", MaxBytes: maxBatchBytes,
		Batch: min(wanted+wanted/(segmentSpan/4), 2*maxBatch), // The segments of the index lie among the records.
	})
	if err != nil {
		return err
	}
	if len(batch) == 0 {
		unread = nil
	}

	var matches []span
	for _, m := range batch {
		for len(unread) > 0 && unread[0].high < m.Seq {
			unread = unread[1:]
		}
		if len(unread) == 0 || m.Seq < unread[0].low {
			continue
		}

		matches = q.appendMatch(matches, m)
		unread[0].low = m.Seq + 1
		if m.Seq == unread[0].high {
			unread = unread[1:]
		}
	}
	q.spans = append(q.spans[:bottom], append(matches, unread...)...)
	return nil
}

// visitToEnd calls visit for the matches from the floor up to the end of the bucket, which can lie beyond the start. A record
// that is replaced meanwhile moves toward that end, so none is missed.
func (q *Search) visitToEnd(ctx context.Context, visit func(*jobrecord.Record)) error {
	query := read.Query{Seq: q.floor, NextBySubj: ">", Batch: maxBatch, MaxBytes: maxBatchBytes}
	for range maxBatchesToEnd {
		var batch []read.Message
		err := natsio.Retry(ctx, q.NC, func(ctx context.Context) (err error) {
			batch, err = read.Page(ctx, q.NC, q.Cluster.Stream(wire.Jobs), query)
			return err
		}, natsio.LargeReply())
		if len(batch) == 0 {
			return err
		}

		for _, m := range batch {
			if j := q.MatchMessage(m); j != nil {
				visit(j)
			}
		}

		last := batch[len(batch)-1]
		if last.Pending() == 0 && last.Seq >= q.start { // A replica that lags ends before the start.
			break
		}
		query.Seq = last.Seq + 1
	}
	return nil
}
