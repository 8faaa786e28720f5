package keys

import (
	"context"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// Only dispatchers know the backlog, and they run on workers. While the cluster has no worker, a node that is asked for
// an overview counts the messages in the stream itself. The kind is in a header, so it must read each of them once.

// scanTimeLimit is how long one overview reads the stream. The next overview continues where it stopped.
const scanTimeLimit = time.Second

// streamScans holds the progress of counting each partition.
type streamScans struct {
	busy       chan struct{} // holds a token during a scan
	partitions [msgstore.Partitions]partitionScan
}

// partitionScan counts the unfinished messages of a partition. It is valid as long as the checkpoint stays the same.
type partitionScan struct {
	recoveredState
	revision uint64 // of the checkpoint
	cursor   uint64 // the last message that was read
	read     int    // how many messages were read, including finished ones
	lastKind string // of the last unfinished message
	kinds    map[string]overview.Waiting
}

// UndispatchedBacklog returns the unfinished messages, by kind, if the cluster has no worker, and nil otherwise. Messages
// that it has not had time to read are attributed to the kind of the last one that it read in their partition.
func (k *Keys) UndispatchedBacklog(ctx context.Context) (map[string]overview.Waiting, error) {
	for range k.View().Workers("") {
		return nil, nil
	}
	select {
	case k.scans.busy <- struct{}{}:
		defer func() { <-k.scans.busy }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	info, err := read.Info(ctx, k.js, k.stream, ">")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, scanTimeLimit+requestTimeout)
	defer cancel()
	var stored [msgstore.Partitions]int
	var wg sync.WaitGroup
	for partition := range msgstore.Partitions {
		stored[partition] = int(info.State.Subjects[k.names.PartitionSubject(wire.Keyed, partition)])
		wg.Go(func() { k.scanPartition(ctx, partition, stored[partition]) })
	}
	wg.Wait()
	all := map[string]overview.Waiting{}
	for partition := range msgstore.Partitions {
		s := &k.scans.partitions[partition]
		for kind, w := range s.kinds {
			if kind == s.lastKind {
				w.Messages += max(stored[partition]-s.read, 0)
			}
			all[kind] = all[kind].Plus(w)
		}
	}
	return all, nil
}

// scanPartition continues to count a partition that has the given number of messages. After an error, the count stays
// as it is until the next call.
func (k *Keys) scanPartition(ctx context.Context, partition, stored int) {
	s, end := &k.scans.partitions[partition], time.Now().Add(scanTimeLimit)
	if stored == 0 {
		*s = partitionScan{}
		return
	}
	saved, _, err := read.Get(ctx, k.nc, k.stream, read.Query{LastBySubj: k.checkpointSubject(partition)})
	if err != nil {
		return
	}
	if s.kinds == nil || s.revision != saved.Seq || s.read > stored { // the last means that messages were removed
		*s = partitionScan{revision: saved.Seq, kinds: map[string]overview.Waiting{}}
		s.previous = decodeJSON[checkpoint](saved.Data)
		s.initPositions()
	}
	if s.read == stored {
		return
	}
	q := read.Query{
		Seq: s.cursor + 1, NextBySubj: k.names.PartitionSubject(wire.Keyed, partition), Batch: pageSize, MaxBytes: pageBytes,
	}
	for m, err := range read.All(ctx, k.nc, k.stream, q) {
		if err != nil {
			return
		}
		s.cursor, s.read = m.Seq, s.read+1
		kind := msgstore.KindOf(m.Header)
		if _, done := s.recoverMessage(m.Seq, kind, m.Header.Get(msgstore.HeaderKey)); !done {
			s.kinds[kind], s.lastKind = s.kinds[kind].Plus(overview.Waiting{Messages: 1, Oldest: m.Time}), kind
		}
		if s.read >= stored || time.Now().After(end) {
			return
		}
	}
}
