package keys

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/streams"
)

// startPurge purges the messages before the oldest unfinished one. If that message is older than maxPurgeDelay,
// finished messages after it are deleted individually so that they do not fill the stream. The same happens when there
// is no space for a checkpoint, since a deleted message cannot be redelivered.
func (d *dispatcher) startPurge(now time.Time) {
	if d.purging || now.Before(d.nextPurge) {
		return
	}
	d.nextPurge = now.Add(purgeInterval)
	keep, blocked := d.cursor+1, d.storageFull
	if open := d.queues.compact(); len(open) > 0 {
		keep, blocked = open[0].seq, blocked || now.Sub(open[0].stored) > maxPurgeDelay
	}
	finished := slices.DeleteFunc(d.queues.finished, func(seq uint64) bool { return seq < keep })
	if blocked {
		d.queues.finished = nil
	} else if d.queues.finished, finished = finished, nil; keep <= d.purgedBelow {
		return
	}
	d.purgedBelow, d.purging = keep, true
	d.runAsync(func() func() error { // if this fails, the next dispatcher removes the leftovers
		_, _ = streams.Purge(d.ctx, d.nc, d.stream, d.subject(), keep)
		d.deleteMessages(d.ctx, finished)
		return func() error { d.purging = false; return nil }
	})
}

// deleteMessages deletes finished messages from the stream, 32 at a time.
func (d *dispatcher) deleteMessages(ctx context.Context, done []uint64) {
	for some := range slices.Chunk(done, 32) {
		var all sync.WaitGroup
		for _, seq := range some {
			all.Go(func() { _, _ = streams.Delete(ctx, d.nc, d.stream, seq) })
		}
		all.Wait()
	}
}
