package presence

import "github.com/catga/catga-go/cluster"

// This file has no clock and does no I/O.

// replica is the copy of the entries of one incarnation.
//
// Changes are applied as they arrive, even after a gap, because an ID is added once and removed once. A snapshot that
// began at sequence number S then decides about the IDs up to S. A removal that is newer than a page was made after
// beginSnapshot, so it is either in snapshot.removed, or still to come, or part of a gap above S.
//
// Changes that the owner has announced instead of broadcasting them leave no gap. The copy is then merely behind, and
// ignores later batches until it has fetched the backlog, which keeps the changes in order.
type replica[T any] struct {
	table     *table[T]
	node      string
	isUnready bool
	items     map[uint64]*item[T]

	seq       uint64    // the latest change that was applied or missed
	announced uint64    // the latest change that is known to be in the backlog
	missing   uint64    // the latest change that was missed, or 0
	snapshot  *snapshot // nil unless one is being fetched
	fetches   uint32    // the number of the latest snapshot
}

type snapshot struct {
	next     pageRequest
	knownSeq uint64          // replica.seq when it began
	removed  map[uint64]bool // the removals since then
}

func newReplica[T any](t *table[T], node string) *replica[T] {
	return &replica[T]{table: t, node: node, items: map[uint64]*item[T]{}}
}

// applyBatch applies the changes that follow the sequence number after. An item without a key is a removal.
func (r *replica[T]) applyBatch(after uint64, changes []*item[T]) {
	if after > r.seq {
		r.missing = after
		r.seq = after
	}

	known := min(r.seq-after, uint64(len(changes)))
	for _, c := range changes[known:] {
		r.seq++
		if c.key != "" {
			r.add(c)
			continue
		}

		r.remove(c.id)
		if r.snapshot != nil && c.id <= r.snapshot.next.Until {
			r.snapshot.removed[c.id] = true
		}
	}
}

func (r *replica[T]) hasGap() bool { return r.missing != 0 }

func (r *replica[T]) isBehind() bool { return r.announced > r.seq }

func (r *replica[T]) isComplete() bool { return !r.hasGap() && !r.isBehind() }

// applyOrDefer is like applyBatch, unless the batch skips changes that are in the backlog, which begins with oldest.
func (r *replica[T]) applyOrDefer(after, oldest uint64, changes []*item[T]) {
	isNextRetained := oldest != 0 && oldest <= r.seq+1
	if after > r.seq && isNextRetained {
		r.announced = max(r.announced, after+uint64(len(changes)))
		return
	}
	r.applyBatch(after, changes)
}

// applyBacklog applies the reply to a request for the changes that begin with from. If they are gone, it leaves a gap.
func (r *replica[T]) applyBacklog(from uint64, p page, changes []*item[T]) {
	if len(changes) == 0 {
		r.announced = 0
		r.applyBatch(p.Seq, nil)
		return
	}
	r.applyBatch(from-1, changes)
}

// resumeSnapshot returns the request for the next page of an interrupted snapshot, or begins a new one.
func (r *replica[T]) resumeSnapshot() pageRequest {
	if r.snapshot == nil {
		return r.beginSnapshot()
	}
	return r.snapshot.next
}

// suspendSnapshot drops a snapshot that has no page yet, because it would collect removals without a bound.
func (r *replica[T]) suspendSnapshot() {
	if r.snapshot != nil && r.snapshot.next.After == 0 {
		r.snapshot = nil
	}
}

// beginSnapshot returns the request for the first page.
func (r *replica[T]) beginSnapshot() pageRequest {
	r.fetches++
	r.snapshot = &snapshot{next: pageRequest{Until: newest}, knownSeq: r.seq, removed: map[uint64]bool{}}
	return r.snapshot.next
}

// applyPage applies the next page, whose entries are items. If there are more, it returns the request for them.
func (r *replica[T]) applyPage(p page, items []*item[T]) pageRequest {
	s := r.snapshot
	s.next.Until = min(s.next.Until, p.Seq)
	for _, it := range items {
		s.next.After = it.id
		if !s.removed[it.id] {
			r.add(it).listedBy = r.fetches
		}
	}

	if !p.More {
		r.completeSnapshot()
	}
	return s.next
}

func (r *replica[T]) completeSnapshot() {
	seq := r.snapshot.next.Until
	// The owner cannot be behind its copy, so a higher number in the copy stems from a corrupt message. Keeping it would
	// make the copy ignore the owner's next changes as duplicates.
	wasMisled := r.snapshot.knownSeq > seq
	r.snapshot = nil

	for id, it := range r.items {
		isCovered := id <= seq || wasMisled
		if isCovered && it.listedBy != r.fetches {
			r.remove(id)
		}
	}

	if r.seq < seq || wasMisled {
		r.seq = seq
	}
	if r.missing <= seq || wasMisled {
		r.missing = 0
	}
}

// add returns the item that the replica has afterwards, which is an earlier one if the ID is known.
func (r *replica[T]) add(it *item[T]) *item[T] {
	if known := r.items[it.id]; known != nil {
		return known
	}

	it.owner = r
	r.items[it.id] = it
	r.table.insert(it)
	return it
}

func (r *replica[T]) remove(id uint64) {
	if it := r.items[id]; it != nil {
		delete(r.items, id)
		r.table.delete(it)
	}
}

func (r *replica[T]) removeAll() {
	for id := range r.items {
		r.remove(id)
	}
}

func (r *replica[T]) setUnready(isUnready bool) {
	if r.isUnready == isUnready {
		return
	}

	r.isUnready = isUnready
	for _, it := range r.items {
		r.table.report(cluster.Updated, it)
	}
}
