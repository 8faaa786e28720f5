package keys

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// TrackResults makes the workers keep all their results for FlushCheckpoints, however long the other handlers take.
func (k *Keys) TrackResults() {
	k.visitPartitions(func(p *partitionState) {
		p.expireResults()
		p.isLeaving = true
	})
}

// CountUnconfirmed returns how many checkpoints may lack a message that has finished since TrackResults.
func (k *Keys) CountUnconfirmed() (n int) {
	k.visitPartitions(func(p *partitionState) {
		if p.isUnconfirmed {
			n++
		}
	})
	return n
}

// visitPartitions calls visit for the workers' state of all keys and lanes.
func (k *Keys) visitPartitions(visit func(*partitionState)) {
	for _, lanes := range k.laneSets {
		lanes.visitPartitions(visit)
	}

	k.worker.mu.Lock()
	defer k.worker.mu.Unlock()
	for i := range k.worker.partitions {
		visit(&k.worker.partitions[i])
	}
}

// FlushCheckpoints waits until the checkpoints record every message that this node has finished. Call it after Close.
func (k *Keys) FlushCheckpoints(ctx context.Context) error {
	var flushes []func() error
	for partition := range msgstore.Partitions {
		flushes = append(flushes, func() error { return k.flushPartition(ctx, partition) })
	}
	for _, lanes := range k.laneSets {
		flushes = append(flushes, func() error { return lanes.flushPartition(ctx, 0) })
	}
	return flight.All(flushes...)
}

func (k *Keys) flushPartition(ctx context.Context, partition int) error {
	results := k.worker.recentOutcomes(partition)
	if len(results) > 0 {
		flush := dispatch.Flush{
			Check:    func(ctx context.Context) error { return k.ensureCheckpointed(ctx, partition, results) },
			Dispatch: func(ctx context.Context) { k.standIn(ctx, partition) },
			Log:      k.Log.With("partition", k.partitionName(partition)),
		}
		if err := flush.Run(ctx); err != nil {
			return fmt.Errorf("checkpoint of partition %s: %w", k.partitionName(partition), err)
		}
	}

	k.worker.mu.Lock()
	defer k.worker.mu.Unlock()
	k.worker.partitions[partition].isUnconfirmed = false
	return nil
}

// standIn dispatches a partition that this node does not own, until ctx is canceled.
func (k *Keys) standIn(ctx context.Context, partition int) {
	for ctx.Err() == nil {
		_ = k.lockAndDispatch(ctx, partition) // The checkpoint shows whether it has worked.
		natsio.Backoff(ctx, retryDelay)
	}
}

// ensureCheckpointed is [dispatch.Flush.Check]. It removes the results that it has confirmed, and adds the others to the final
// checkpoint of a dispatcher that has no successor yet.
func (k *Keys) ensureCheckpointed(ctx context.Context, partition int, results map[uint64]finishedRun) error {
	subject := k.checkpointSubject(partition)
	stored, ok, err := read.Get(ctx, k.nc, k.stream, read.Query{LastBySubj: subject})
	if err != nil || !ok { // Without a checkpoint, the server has lost its data.
		return err
	}

	p := decodeJSON[checkpoint](stored.Data)
	p.dropRecorded(results)
	if p.Ended && p.addResults(results, k.maxRecordBytes()) {
		m := &nats.Msg{Subject: subject, Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: encodeJSON(p)}
		if _, err := write.Publish(ctx, k.js, m, write.IfRevision(stored.Seq)); err == nil {
			p.dropRecorded(results)
		}
	}

	switch err := k.dropRemoved(ctx, results); {
	case err != nil || len(results) == 0:
		return err
	case p.mayBeAtSizeLimit(k.maxRecordBytes()):
		return dispatch.ErrSizeLimit
	}
	return dispatch.ErrNotRecorded
}

// dropRemoved removes results until it finds one whose message is still in the stream. A dispatcher deletes the finished
// messages that it cannot checkpoint.
func (k *Keys) dropRemoved(ctx context.Context, results map[uint64]finishedRun) error {
	for _, seq := range slices.Sorted(maps.Keys(results)) {
		m, ok, err := read.Find(ctx, k.nc, k.stream, seq)
		err = outcome.Ignore(err, read.ErrBeyondEnd)
		isStored := ok && m.Time.UnixNano() == results[seq].stored // A restored stream reuses sequences.
		if err != nil || isStored {
			return err
		}
		delete(results, seq)
	}
	return nil
}

// dropRecorded removes the results whose handlers a successor would not run again.
func (p *checkpoint) dropRecorded(results map[uint64]finishedRun) {
	progress := p.progress()
	maps.DeleteFunc(results, func(seq uint64, run finishedRun) bool {
		_, isMarked := p.Marks.lookup(seq, run.kind, run.keyHash)
		isDone := !progress.IsUnfinished(seq, run.lane) || (seq > p.Read && isMarked)
		hasFailedForGood := run.Is == statusFailed && p.Final[seq] != nil
		return isDone || hasFailedForGood
	})
}

// addResults records the results that the checkpoint covers, and reports whether there were any.
func (p *checkpoint) addResults(results map[uint64]finishedRun, maxBytes int) bool {
	done := map[uint64]finishedRun{}
	for seq, run := range results {
		if run.Is == statusDone {
			done[seq] = run
		}
		p.Final.set(seq, run.Final)
	}

	isChanged := p.markDone(done)
	p.setFinal(p.Final, maxBytes)
	return isChanged || len(done) < len(results)
}

// mayBeAtSizeLimit reports whether fitSnapshot may have left finished messages out. A checkpoint does not say so itself.
func (p *checkpoint) mayBeAtSizeLimit(maxBytes int) bool {
	entries := len(p.Open)
	for range p.Lanes.Heads.All {
		entries++
	}
	return entries >= maxEntries(maxBytes)/2 || !p.fits(maxBytes/2)
}
