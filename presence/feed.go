package presence

import (
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

// minCompaction is the number of records that a feed accepts between two compactions, at least.
const minCompaction = 64

// feed is the log of changes that the watchers of one prefix share. Each watcher has only a position in it.
//
// A watcher takes all records after its position, and reads them without a lock, so the log is never modified in place.
// Compaction keeps only records of entries that exist or that a watcher has seen, however slow the watchers are.
type feed[T any] struct {
	mu        sync.Mutex
	seq       uint64
	log       []*record[T]
	byItem    map[*item[T]]history[T]
	compacted int // the length of the log after the latest compaction

	cursors  map[*cursor]bool
	caughtUp int    // the cursors at seq
	wake     signal // See take. It is nil while no watcher waits.
}

// cursor holds the number of the latest record that a watcher has taken.
type cursor struct{ seq uint64 }

// record is an event for the watchers whose cursors are in [since, seq). For a Left, that range excludes the watchers that
// have not seen the entry.
type record[T any] struct {
	Event[T]
	item         *item[T]
	since, seq   uint64
	supersededBy atomic.Uint64 // the number of the record that makes this one obsolete, or 0
}

// history has the records of an entry that a later record can supersede. Both may be nil.
type history[T any] struct{ joined, updated *record[T] }

func newFeed[T any]() *feed[T] { return &feed[T]{cursors: map[*cursor]bool{}} }

func (f *feed[T]) addCursor() *cursor {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := &cursor{seq: f.seq}
	f.cursors[c] = true
	f.caughtUp++
	return c
}

func (f *feed[T]) removeCursor(c *cursor) (remaining int) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.advance(c)
	delete(f.cursors, c)
	f.caughtUp--
	return len(f.cursors)
}

// append takes amortized time that is logarithmic in the number of watchers.
func (f *feed[T]) append(kind cluster.EventKind, it *item[T]) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.seq++
	r := &record[T]{Kind: kind, Entry: it.toSighting().toEntry(), item: it, seq: f.seq}
	earlier := f.byItem[it]
	if earlier.updated != nil {
		earlier.updated.supersededBy.Store(r.seq)
	}
	if earlier.joined != nil && kind == cluster.Left {
		earlier.joined.supersededBy.Store(r.seq)
		r.since = earlier.joined.seq
	}

	f.store(r)
	if len(f.log) > 2*f.compacted+len(f.cursors)+minCompaction {
		f.compact()
	}

	f.caughtUp = 0
	f.wake.raise()
	f.wake = nil
}

func (f *feed[T]) store(r *record[T]) {
	f.log = append(f.log, r)
	if r.Kind == cluster.Left {
		delete(f.byItem, r.item)
		return
	}

	h := f.byItem[r.item]
	if r.Kind == cluster.Joined {
		h.joined = r
	} else {
		h.updated = r
	}

	if f.byItem == nil {
		f.byItem = map[*item[T]]history[T]{}
	}
	f.byItem[r.item] = h
}

// compact drops the records that no watcher would yield.
func (f *feed[T]) compact() {
	positions := make([]uint64, 0, len(f.cursors))
	for c := range f.cursors {
		positions = append(positions, c.seq)
	}
	slices.Sort(positions)

	records := f.log
	f.clear()
	for _, r := range records {
		i, _ := slices.BinarySearch(positions, r.since)
		hasReader := i < len(positions) && positions[i] < r.seq
		if hasReader && r.supersededBy.Load() == 0 {
			f.store(r)
		}
	}
	f.compacted = len(f.log)
}

func (f *feed[T]) clear() {
	f.log = nil
	f.byItem = nil
	f.compacted = 0
}

// take returns the events after a cursor, and moves the cursor to the end. The next change raises wake, and each watcher
// that receives the signal must raise it again for the next.
func (f *feed[T]) take(c *cursor) (events iter.Seq[Event[T]], wake signal) {
	f.mu.Lock()
	defer f.mu.Unlock()

	first := sort.Search(len(f.log), func(i int) bool { return f.log[i].seq > c.seq })
	events = selectEvents(f.log[first:], c.seq, f.seq)
	f.advance(c)

	if f.wake == nil {
		f.wake = newSignal()
	}
	return events, f.wake
}

func (f *feed[T]) advance(c *cursor) {
	if c.seq == f.seq {
		return
	}

	c.seq = f.seq
	f.caughtUp++
	if f.caughtUp == len(f.cursors) {
		f.clear()
	}
}

// selectEvents yields the events that take a watcher from one position to another.
func selectEvents[T any](records []*record[T], from, to uint64) iter.Seq[Event[T]] {
	return func(yield func(Event[T]) bool) {
		for _, r := range records {
			successor := r.supersededBy.Load()
			isObsolete := successor != 0 && successor <= to
			if isObsolete || from < r.since {
				continue
			}

			if !yield(r.Event) {
				return
			}
		}
	}
}
