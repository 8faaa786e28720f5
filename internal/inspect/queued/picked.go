package queued

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Picker chooses which of a batch of waiting messages to drop, keeping their order, and says whether to read further.
// scanned is how many messages were read for the batch.
type Picker func(waiting []Message, scanned int) (picked []Message, more bool, err error)

// DropPicked makes one pass over the messages that match f and were stored since a time, and removes those that pick
// chooses. Unlike [Inspector.DropAll], it leaves their jobs to the caller.
//
// It returns the IDs of the removed messages that are known not to have started.
func (in *Inspector) DropPicked(ctx context.Context, f Filter, since time.Time, pick Picker) (unstarted []string, err error) {
	f.Limit = math.MaxInt // With a limit, the pass begins with the due messages instead of reading all delayed ones first.
	s := &scan{Inspector: in, filter: f, dropping: true, since: since}
	err = s.run(ctx, func(q queue, b batch) (bool, error) {
		picked, more, err := pick(b.waiting, b.scanned)
		if err != nil || len(picked) == 0 {
			return more, err
		}

		removed, err := q.remove(ctx, picked)
		if removed == len(picked) { // Otherwise it is unknown which ones have started.
			for _, m := range picked {
				unstarted = append(unstarted, m.ID)
			}
		}
		return more, err
	})
	if err = errors.Join(err, s.finishDrops(ctx)); err != nil || s.tooLate > 0 {
		return nil, err
	}
	return unstarted, nil
}

// skipOlder returns the position that precedes the messages of a queue that were stored since s.since, or false if it has none.
func (s *scan) skipOlder(ctx context.Context, at position) (_ position, hasNewer bool, err error) {
	if s.since.IsZero() {
		return at, true, nil
	}

	family := at.family
	if family == retryFamily || family == delayedFamily {
		family = wire.Delayed
	}
	stream := s.Cluster.StreamOf(s.Cluster.Subject(family, ">"))

	var first read.Message
	err = natsio.Retry(ctx, s.NC, func(ctx context.Context) (err error) {
		first, hasNewer, err = read.Get(ctx, s.NC, stream, read.Query{StartTime: &s.since, NextBySubj: ">"})
		return err
	})
	if hasNewer {
		at.seq = first.Seq - 1
	}
	return at, hasNewer, err
}
