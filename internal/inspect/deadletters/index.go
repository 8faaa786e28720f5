package deadletters

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/inspect/reasons"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Entry is what the index keeps of a dead letter. Equal texts are stored once.
type Entry struct {
	Seq  uint64
	Died time.Time

	kind, group, reason, node, from, key, lane unique.Handle[string]
}

// index holds an Entry for every dead letter. The server cannot filter by group, key or lane, read backwards or omit
// bodies, so without it every page and every step of a replay would transfer all dead letters.
type index struct {
	lock flight.Limiter[struct{}] // a mutex that a context can stop waiting for

	// These fields are guarded by lock.
	created time.Time // when the stream was created
	entries []Entry   // by sequence

	mu      sync.Mutex
	scanned uint64          // entries is complete up to this sequence; written under both locks
	removed map[uint64]bool // the letters that this process has removed since the last refresh
}

// Select returns the entries of the dead letters that match f, oldest first. The first call reads all dead letters, and
// later calls read only new ones. If ctx is done before that, the next call resumes where this one has stopped. Headers are not
// indexed, so a filter for one reads the dead letters that match its other fields.
func (d *Letters) Select(ctx context.Context, f Filter) ([]Entry, error) {
	if f.Header != "" || f.HeaderValue != "" {
		return d.readEntries(ctx, f)
	}
	return d.selectIndexed(ctx, f)
}

// readEntries is Select for dead letters that are read from the stream.
func (d *Letters) readEntries(ctx context.Context, f Filter) (entries []Entry, err error) {
	var previous Entry
	for m, err := range d.findMessages(ctx, f) {
		if err != nil {
			return nil, err
		}
		previous = d.newEntry(m, previous)
		entries = append(entries, previous)
	}
	return entries, nil
}

// selectIndexed is Select without the filter for a header.
func (d *Letters) selectIndexed(ctx context.Context, f Filter) ([]Entry, error) {
	unlock, err := d.index.lock.Acquire(ctx, struct{}{})
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := d.refreshIndex(ctx); err != nil {
		return nil, err
	}
	var found []Entry
	for _, e := range d.index.entries[firstAfter(d.index.entries, f.After):] {
		if !f.matchesEntry(e) {
			continue
		}
		if found = append(found, e); len(found) == f.Limit {
			break
		}
	}
	return found, nil
}

// firstAfter returns the position of the first entry whose sequence is greater than seq.
func firstAfter(entries []Entry, seq uint64) int {
	i, found := slices.BinarySearchFunc(entries, seq, func(e Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
	if found {
		i++
	}
	return i
}

// Forget tells the index that a dead letter has been removed, which saves it from having to find that out.
func (d *Letters) Forget(seq uint64) {
	x := &d.index
	x.mu.Lock()
	defer x.mu.Unlock()
	if seq > x.scanned {
		return
	}
	if x.removed == nil {
		x.removed = map[uint64]bool{}
	}
	x.removed[seq] = true
}

// Scanned returns the sequence up to which the index has read the dead letters.
func (d *Letters) Scanned() uint64 {
	d.index.mu.Lock()
	defer d.index.mu.Unlock()
	return d.index.scanned
}

func (x *index) setScanned(seq uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.scanned = seq
}

func (x *index) reset() {
	x.entries = nil
	x.setScanned(0)
}

func (x *index) deleteEntries(isGone func(seq uint64) bool) {
	x.entries = slices.DeleteFunc(x.entries, func(e Entry) bool { return isGone(e.Seq) })
}

// refreshIndex brings the index up to date with the stream.
func (d *Letters) refreshIndex(ctx context.Context) error {
	x := &d.index
	// These removals precede the request below, so the stream never counts a letter that the index has dropped.
	x.mu.Lock()
	removed := x.removed
	x.removed = nil
	x.mu.Unlock()
	if len(removed) > 0 {
		x.deleteEntries(func(seq uint64) bool { return removed[seq] })
	}
	info, err := d.readInfo(ctx)
	if err != nil {
		return err
	}
	if !info.Created.Equal(x.created) || info.State.LastSeq < x.scanned { // The stream was recreated or restored.
		x.created = info.Created
		x.reset()
	}
	isFirstScan := x.scanned == 0
	if err := d.extendIndex(ctx, info.State); err != nil || uint64(len(x.entries)) == info.State.Msgs {
		return err
	}
	if ok, err := d.removeDeleted(ctx, info.State); ok || err != nil || isFirstScan {
		return err
	}
	x.reset()
	return d.extendIndex(ctx, info.State)
}

// extendIndex drops the entries before the start of the stream, and adds those up to its end.
func (d *Letters) extendIndex(ctx context.Context, state jetstream.StreamState) error {
	x := &d.index
	x.entries = slices.Delete(x.entries, 0, firstAfter(x.entries, max(state.FirstSeq, 1)-1))
	var previous Entry
	q := read.Query{Seq: max(x.scanned+1, state.FirstSeq), NextBySubj: ">", Batch: pageSize}
	for m, err := range d.scan(ctx, q, state.LastSeq, false) {
		if err != nil {
			return err
		}
		previous = d.newEntry(m, previous)
		x.entries = append(x.entries, previous)
		x.setScanned(m.Seq)
	}
	x.setScanned(state.LastSeq)
	return nil
}

// newEntry summarizes a stored dead letter. Neighbors often have the same reason, which saves computing the group.
func (d *Letters) newEntry(m read.Message, previous Entry) Entry {
	e := Entry{
		Seq: m.Seq, Died: m.Time, kind: unique.Make(m.Subject[min(len(d.Prefix), len(m.Subject)):]), group: previous.group,
		reason: unique.Make(m.Header.Get(wire.HeaderDeadReason)),
		node:   unique.Make(m.Header.Get(wire.HeaderDeadNode)), from: unique.Make(m.Header.Get(wire.HeaderFrom)),
		key: unique.Make(m.Header.Get(wire.HeaderKey)), lane: unique.Make(m.Header.Get(wire.HeaderLane)),
	}
	if e.kind != previous.kind || e.reason != previous.reason {
		e.group = unique.Make(reasons.GroupOf(e.kind.Value(), e.reason.Value()))
	}
	return e
}

const (
	maxDeletedDetails = 1 << 20 // With more gaps than this, reading the dead letters again is preferred.
	bytesPerDeleted   = 24      // An upper bound for a sequence in JSON.
)

// removeDeleted drops the entries of the letters that other processes have removed, by asking the server for the gaps
// in the stream. It reports whether that has made the index consistent with the stream.
func (d *Letters) removeDeleted(ctx context.Context, before jetstream.StreamState) (ok bool, err error) {
	// A reply above max_payload would disconnect a leaf node.
	if before.NumDeleted > maxDeletedDetails ||
		read.MayCrossLeafNode(d.NC) && int64(before.NumDeleted)*bytesPerDeleted > d.NC.MaxPayload() {
		return false, nil
	}
	info, err := d.readInfo(ctx, jetstream.WithDeletedDetails(true))
	if err != nil {
		return false, err
	}
	x, state := &d.index, info.State
	slices.Sort(state.Deleted)
	x.deleteEntries(func(seq uint64) bool {
		_, deleted := slices.BinarySearch(state.Deleted, seq)
		return deleted || seq < state.FirstSeq || state.Msgs == 0
	})
	// Letters that have arrived since the scan make the count inconclusive.
	return state.LastSeq > x.scanned || uint64(len(x.entries)) == state.Msgs, nil
}

// readInfo returns the state of the stream as its leader knows it.
func (d *Letters) readInfo(ctx context.Context, opts ...jetstream.StreamInfoOpt) (info *jetstream.StreamInfo, err error) {
	js, err := jetstream.New(d.NC)
	if err != nil {
		return nil, err
	}
	err = natsio.Retry(ctx, d.NC, func(ctx context.Context) (err error) {
		info, err = read.CurrentInfo(ctx, js, d.Stream, opts...)
		return err
	}, natsio.LargeReply())
	return info, err
}
