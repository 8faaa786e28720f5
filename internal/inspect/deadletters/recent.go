package deadletters

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
)

// Recent summarizes the dead letters of one kind from some time on.
type Recent struct {
	Count       int
	First, Last time.Time // When the oldest and the newest of them became dead letters.
}

// CountRecent counts the dead letters of a kind that died at or after since. The server does the counting, so the cost
// does not depend on their number. Without the permission for batched reads, the count is an upper bound.
func (d *Letters) CountRecent(ctx context.Context, kind string, since time.Time) (Recent, error) {
	subject := d.Prefix + kind
	var last read.Message
	first, err := d.readFromLeader(ctx, read.Query{StartTime: &since, NextBySubj: subject})
	if err == nil {
		err = natsio.Retry(ctx, d.NC, func(ctx context.Context) (err error) {
			last, _, err = read.Last(ctx, d.NC, d.Stream, subject)
			return err
		}, natsio.LargeReply())
	}
	if errors.Is(err, outcome.ErrNoDeadLetter) || err == nil && last.Seq < first.Seq {
		return Recent{}, nil
	}
	if err != nil {
		return Recent{}, err
	}
	r := Recent{Count: int(last.Seq-first.Seq) + 1, First: first.Time, Last: last.Time}
	if r.Count > 2 {
		q := read.Query{Seq: first.Seq, NextBySubj: subject, Batch: 1}
		if page, _ := read.Page(ctx, d.NC, d.Stream, q); len(page) > 0 && page[0].IsCounted() {
			r.Count = 1 + page[0].Pending()
		}
	}
	return r, nil
}

// LastSeq returns the highest sequence that a dead letter has ever had. It changes whenever one is added.
func (d *Letters) LastSeq(ctx context.Context) (uint64, error) {
	info, err := d.readInfo(ctx)
	if err != nil {
		return 0, err
	}
	return info.State.LastSeq, nil
}
