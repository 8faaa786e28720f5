package keys

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// Only dispatchers know the backlog, and they run on workers. Without one, a node that is asked for a listing or an
// overview reads the checkpoint and the messages itself. The kind is in a header, so a count must read each of them once.

// storedPartition is a partition as its checkpoint describes it.
type storedPartition struct {
	recoveredState
	keys     *Keys
	subject  string
	revision uint64 // of the checkpoint
	progress flow.Progress
}

// storedMessage is a message of a storedPartition. For lanes, key is the name of the lane.
type storedMessage struct {
	waiting.Message
	key  string
	done bool
}

func (k *Keys) loadPartition(ctx context.Context, partition int) (storedPartition, error) {
	saved, _, err := read.Get(ctx, k.nc, k.stream, read.Query{LastBySubj: k.checkpointSubject(partition)})
	p := storedPartition{keys: k, subject: k.messageSubject(partition), revision: saved.Seq}
	p.previous, p.loadedAt = decodeJSON[checkpoint](saved.Data), saved.Time
	p.progress = p.previous.progress()
	p.initPositions()
	return p, err
}

// scan passes the messages from a sequence on to visit, until that returns false. No message may be scanned twice.
func (p *storedPartition) scan(ctx context.Context, from uint64, batch int, visit func(storedMessage) bool) error {
	q := read.Query{Seq: from, NextBySubj: p.subject, Batch: batch, MaxBytes: p.keys.pageBytes}
	for m, err := range read.All(ctx, p.keys.nc, p.keys.stream, q) {
		if err != nil {
			return err
		}
		kind, key := msgstore.KindOf(m.Header), m.Header.Get(msgstore.HeaderKey)
		tries, done := p.recoverMessage(m.Seq, kind, key)
		if p.keys.kind != "" {
			kind, key = p.keys.kind, flow.LaneOf(m.Header)
			done = !p.progress.IsUnfinished(m.Seq, flow.HashOf(key))
		}
		e := waiting.Entry{Seq: m.Seq, Failures: tries.failures(), Due: tries.retryAt(p.loadedAt)}
		if !visit(storedMessage{waiting.Message{Entry: e, Kind: kind, Stored: m.Time}, key, done}) {
			break
		}
	}
	return nil
}

// listCheckpointed reads a page of the partition and returns the matches that its checkpoint has as unfinished.
func (k *Keys) listCheckpointed(ctx context.Context, partition int, q waiting.Query) (listing waiting.Listing, err error) {
	p, err := k.loadPartition(ctx, partition)
	if err != nil {
		return listing, err
	}
	scanned := 0
	err = p.scan(ctx, max(p.progress.Floor(), q.After+1), q.Limit, func(m storedMessage) bool {
		if !m.done && q.Matches(m.Kind, m.key, m.Entry) {
			listing.Entries = append(listing.Entries, m.Entry)
		}
		scanned++
		if scanned == q.Limit {
			listing.Last = m.Seq
		}
		return listing.Last == 0
	})
	return listing, err
}

// scanTimeLimit is how long one overview reads the stream. The next overview continues where it stopped.
const scanTimeLimit = time.Second

// streamScans holds the progress of counting each partition.
type streamScans struct {
	busy       chan struct{} // holds a token during a scan
	partitions [msgstore.Partitions]partitionScan
}

// partitionScan counts the unfinished messages of a partition. It is valid as long as the checkpoint stays the same.
type partitionScan struct {
	storedPartition
	cursor   uint64 // the last message that was read
	read     int    // how many messages were read, including finished ones
	lastKind string // of the last unfinished message
	kinds    waiting.Backlogs
}

// CountUndispatched returns the backlogs of keys and lanes that no dispatcher has reported.
func (k *Keys) CountUndispatched(ctx context.Context, answers map[string]overview.Answer) (keyed, lanes waiting.Backlogs, err error) {
	var reported []string
	hasKeyed := false
	for _, a := range answers {
		hasKeyed = hasKeyed || len(a.Keyed) > 0
		for _, f := range a.Flows {
			reported = append(reported, f.Kind)
		}
	}
	lanes, err = k.countLanes(ctx, reported)
	if err == nil && !hasKeyed {
		keyed, err = k.countKeyed(ctx)
	}
	return keyed, lanes, err
}

// countLanes reads the backlogs in lanes from NATS and returns them by kind, except for the given kinds.
func (k *Keys) countLanes(ctx context.Context, except []string) (map[string]waiting.Backlog, error) {
	kinds, err := k.listLaneKinds(ctx, read.Exists)
	all := waiting.Backlogs{}
	for _, kind := range slices.DeleteFunc(kinds, func(kind string) bool { return slices.Contains(except, kind) }) {
		n, oldest, err := flow.CountUnfinished(ctx, k.nc, k.names, kind)
		if err != nil {
			return nil, err
		}
		all.Add(kind, waiting.Backlog{Messages: n, Oldest: oldest.UTC()})
	}
	return all, err
}

// countKeyed returns the unfinished messages, by kind, if the cluster has no worker, and nil otherwise. Messages
// that it has not had time to read are attributed to the kind of the last one that it read in their partition.
func (k *Keys) countKeyed(ctx context.Context) (map[string]waiting.Backlog, error) {
	for range k.View().Workers("") {
		return nil, nil
	}
	select {
	case k.scans.busy <- struct{}{}:
		defer func() { <-k.scans.busy }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	info, err := read.InfoUntilAnswered(ctx, k.js, k.stream, ">")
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
	all := waiting.Backlogs{}
	for partition := range msgstore.Partitions {
		s := &k.scans.partitions[partition]
		for kind, w := range s.kinds {
			if kind == s.lastKind {
				w.Messages += max(stored[partition]-s.read, 0)
			}
			all.Add(kind, w)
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
	p, err := k.loadPartition(ctx, partition)
	if err != nil {
		return
	}
	if s.kinds == nil || s.revision != p.revision || s.read > stored { // the last means that messages were removed
		*s = partitionScan{storedPartition: p, kinds: waiting.Backlogs{}}
	}
	if s.read == stored {
		return
	}
	_ = s.scan(ctx, s.cursor+1, pageSize, func(m storedMessage) bool {
		s.cursor = m.Seq
		s.read++
		if !m.done {
			s.kinds.Add(m.Kind, waiting.Backlog{Messages: 1, Oldest: m.Stored})
			s.lastKind = m.Kind
		}
		return s.read < stored && !time.Now().After(end)
	})
}
