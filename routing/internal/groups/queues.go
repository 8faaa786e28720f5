package groups

import (
	"container/heap"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

const (
	// maxRetrying is how many events of a subscription may be in backoff before it starts no new ones. So many failures
	// mean that a dependency is down. Each of them needs a mark, and without the limit a checkpoint would soon have to omit
	// some, so that every takeover would repeat finished events. The events that wait behind a failing one do not count.
	maxRetrying = 5000
	// readAhead is how many eligible events a subscription wants to have in memory.
	readAhead = 2000
	// The dispatcher keeps the bodies of events that will probably run soon. Workers read the others from the stream.
	maxCachedBytes  = 32 << 20
	maxCachedEvent  = 64 << 10
	maxCachedPerKey = 4000
)

// entry is an unfinished event. It takes 24 bytes, because one key may have millions of them.
type entry struct {
	seq    uint64
	stored int64         // in Unix nanoseconds
	cached *read.Message // may be nil
	size   int
}

// line holds the unfinished events of one key for one subscription, in stream order.
type line struct {
	sub                 *subscription
	entries             []entry
	groupstate.Attempts                  // of the first entry
	failure             *waiting.Failure // of the first entry; nil until it fails in this term
	mayEnd              bool             // the last attempt at the first entry has failed, and its retries are limited
	blocksStream        bool             // the next attempt at the first entry is its last
}

// keyID identifies a key within a group. An event without a key is the only event of a key of its subscription.
type keyID struct {
	name  string        // from groupstate.MarkName
	owner *subscription // nil for an ordering key
}

// key is the queue of an ordering key. Unless it is running, it is in exactly one heap: queues.delayed if its head is
// in backoff, and otherwise the ready heap of the head's subscription.
type key struct {
	keyID
	lines   []*line
	running bool
	local   bool   // it runs on the dispatcher's own node
	rank    uint64 // the order in the heap: the sequence of the head, or the time of its retry
	// hasLostRetries is set from an early dead letter until an event succeeds, because the whole key may be failing.
	hasLostRetries bool
}

// head returns the line with the oldest event, or nil. Subscriptions that share an event go in the order of their kinds.
func (k *key) head() (first *line) {
	for _, l := range k.lines {
		if first == nil || l.precedes(first) {
			first = l
		}
	}
	return first
}

func (l *line) precedes(other *line) bool {
	if seq, otherSeq := l.entries[0].seq, other.entries[0].seq; seq != otherSeq {
		return seq < otherSeq
	}
	return l.sub.kind < other.sub.kind
}

// subscription is the dispatcher's state for one subscription.
type subscription struct {
	kind  string
	start *groupstate.Position // the position at the takeover
	flowControl

	ready keyHeap
	// unkeyed holds the events without a key after horizon. They get a key when they are about to start.
	unkeyed   []entry
	horizon   uint64 // at least the sequence of every event that has started
	newest    int64  // see groupstate.Position
	size      int    // unfinished events
	retrying  int    // keys in queues.delayed
	skipped   int    // events that were skipped while they were running, and still are
	isHealthy bool   // see groupstate.Position

	lost    int
	lostAt  int64
	missing int // unfinished events of start that retention may have removed, and that have not been read again
}

// wantsMore reports whether the subscription could soon run out of eligible events.
func (s *subscription) wantsMore() bool { return len(s.ready)+len(s.unkeyed) < readAhead }

// queues holds the unfinished events of a group. It has no clock and does no I/O.
type queues struct {
	subs    []*subscription // sorted by kind
	keys    map[keyID]*key
	delayed keyHeap
	cached  int // bytes
}

// add queues an event, unless the position at the takeover shows that it is done. Events must be added in stream order,
// and for one event in the order of subs.
func (q *queues) add(s *subscription, m *read.Message, keyHash string) (queued bool) {
	e, mark := entry{seq: m.Seq, stored: m.Time.UnixNano()}, groupstate.Mark{From: s.start.At + 1}
	if len(s.start.Marks) > 0 {
		mark = s.start.MarkOf(groupstate.MarkName(keyHash, e.seq))
	}
	s.newest = max(s.newest, e.stored)
	if e.seq < mark.From && e.stored <= s.start.Newest {
		q.extendHorizon(s, e.seq)
		return false
	}
	if s.size == 0 {
		q.extendHorizon(s, e.seq-1)
	}
	s.size++
	var attempts groupstate.Attempts
	if e.seq == mark.From && mark.Attempts != attempts {
		attempts = mark.Attempts
		q.extendHorizon(s, e.seq)
	}
	e.size = sizeOf(m)
	if e.size <= maxCachedEvent && q.cached+e.size <= maxCachedBytes && !q.isLong(keyHash) {
		e.cached, q.cached = m, q.cached+e.size
	}
	if keyHash == "" && e.seq > s.horizon {
		s.unkeyed = append(s.unkeyed, e)
	} else {
		q.enqueue(s, keyHash, e, attempts)
	}
	return true
}

// sizeOf estimates the memory that a cached event takes.
func sizeOf(m *read.Message) int {
	size := len(m.Data) + 512
	for name, values := range m.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	return size
}

// isLong reports whether a key has so many events that caching more would only take space from the other keys.
func (q *queues) isLong(keyHash string) bool {
	k := q.keys[keyID{name: keyHash}]
	return k != nil && slices.ContainsFunc(k.lines, func(l *line) bool { return len(l.entries) >= maxCachedPerKey })
}

// keyFor returns the key of an event, creating it if necessary.
func (q *queues) keyFor(s *subscription, keyHash string, seq uint64) *key {
	id := keyID{name: groupstate.MarkName(keyHash, seq)}
	if keyHash == "" {
		id.owner = s
	}
	k := q.keys[id]
	if k == nil {
		k = &key{keyID: id}
		q.keys[id] = k
	}
	return k
}

func (q *queues) enqueue(s *subscription, keyHash string, e entry, attempts groupstate.Attempts) {
	k := q.keyFor(s, keyHash, e.seq)
	for _, l := range k.lines {
		if l.sub == s {
			l.entries = append(l.entries, e)
			return
		}
	}
	k.lines = append(k.lines, &line{sub: s, entries: []entry{e}, Attempts: attempts})
	if len(k.lines) == 1 && !k.running {
		q.schedule(k)
	}
}

// extendHorizon records that events up to seq may have started. The unfinished ones among them need keys to be marked.
func (q *queues) extendHorizon(s *subscription, seq uint64) {
	s.horizon = max(s.horizon, seq)
	for len(s.unkeyed) > 0 && s.unkeyed[0].seq <= seq {
		q.enqueue(s, "", s.unkeyed[0], groupstate.Attempts{})
		s.unkeyed[0], s.unkeyed = entry{}, s.unkeyed[1:]
	}
}

// schedule puts a key that is not running into its heap, or forgets it if it has no events.
func (q *queues) schedule(k *key) {
	k.running, k.local = false, false
	switch l := k.head(); {
	case l == nil:
		delete(q.keys, k.keyID)
	case l.RetryAt > 0:
		k.rank = uint64(l.RetryAt)
		l.sub.retrying++
		heap.Push(&q.delayed, k)
	default:
		k.rank = l.entries[0].seq
		heap.Push(&l.sub.ready, k)
	}
}

// rescheduleAll rebuilds the heaps after heads were changed in place.
func (q *queues) rescheduleAll() {
	q.delayed = nil
	for _, s := range q.subs {
		s.ready, s.retrying = nil, 0
	}
	for _, k := range q.keys {
		if !k.running {
			q.schedule(k)
		}
	}
}

// releaseDue makes the keys eligible whose backoff has elapsed.
func (q *queues) releaseDue(now time.Time) {
	for len(q.delayed) > 0 && q.delayed[0].rank <= uint64(now.UnixMilli()) {
		k := heap.Pop(&q.delayed).(*key)
		l := k.head()
		l.RetryAt = 0
		l.sub.retrying--
		q.schedule(k)
	}
}

// nextSeq returns the oldest eligible event of a subscription. Starting the oldest first keeps the marks few.
func (s *subscription) nextSeq() (seq uint64, ok bool) {
	if len(s.ready) > 0 {
		seq, ok = s.ready[0].rank, true
	}
	if len(s.unkeyed) > 0 && (!ok || s.unkeyed[0].seq < seq) {
		seq, ok = s.unkeyed[0].seq, true
	}
	return seq, ok && (seq <= s.horizon || s.retrying < maxRetrying)
}

// isStalled reports whether only maxRetrying keeps the subscription from starting an event.
func (s *subscription) isStalled() bool {
	_, ok := s.nextSeq()
	return !ok && len(s.ready)+len(s.unkeyed) > 0
}

// startNext returns the key of the event that nextSeq has reported. It runs until it is passed to schedule. The
// result is nil if the event is still running from before a rewind.
func (q *queues) startNext(s *subscription) *key {
	seq, _ := s.nextSeq()
	q.extendHorizon(s, seq)
	if len(s.ready) == 0 || s.ready[0].rank != seq {
		return nil
	}
	k := heap.Pop(&s.ready).(*key)
	k.running = true
	return k
}

// removeEntries removes n events from a line, starting at an index.
func (q *queues) removeEntries(k *key, l *line, from, n int) {
	q.release(l.sub, l.entries[from:from+n])
	if from > 0 {
		l.entries = slices.Delete(l.entries, from, from+n)
		return
	}
	*l = line{sub: l.sub, entries: l.entries[n:]}
	if len(l.entries) == 0 {
		k.lines = slices.DeleteFunc(k.lines, func(other *line) bool { return other == l })
	}
}

// release accounts for entries that are being removed.
func (q *queues) release(s *subscription, entries []entry) {
	for _, e := range entries {
		if e.cached != nil {
			q.cached -= sizeOf(e.cached)
		}
	}
	s.size -= len(entries)
	clear(entries)
}

// dropRemoved drops the events up to a sequence that are not running, and returns their number by subscription.
func (q *queues) dropRemoved(gone uint64) map[*subscription]int {
	dropped := map[*subscription]int{}
	for _, s := range q.subs {
		if n := countUpTo(s.unkeyed, gone); n > 0 {
			q.release(s, s.unkeyed[:n])
			s.unkeyed, dropped[s] = s.unkeyed[n:], n
		}
	}
	for _, k := range q.keys {
		head := k.head()
		if head == nil || head.entries[0].seq > gone {
			continue
		}
		for _, l := range slices.Clone(k.lines) {
			from := 0
			if k.running && l == head {
				from = 1
			}
			if n := countUpTo(l.entries, gone) - from; n > 0 {
				q.removeEntries(k, l, from, n)
				dropped[l.sub] += n
			}
		}
	}
	for s := range dropped {
		q.extendHorizon(s, gone)
	}
	if len(dropped) > 0 {
		q.rescheduleAll()
	}
	return dropped
}

// countUpTo returns how many of the sorted entries have a sequence of at most seq.
func countUpTo(entries []entry, seq uint64) int {
	n, _ := slices.BinarySearchFunc(entries, seq, func(e entry, seq uint64) int {
		if e.seq <= seq {
			return -1
		}
		return 1
	})
	return n
}

// keyHeap is a min-heap of keys by rank.
type keyHeap []*key

func (h *keyHeap) Len() int           { return len(*h) }
func (h *keyHeap) Less(i, j int) bool { return (*h)[i].rank < (*h)[j].rank }
func (h *keyHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *keyHeap) Push(k any)         { *h = append(*h, k.(*key)) }

func (h *keyHeap) Pop() any {
	last := len(*h) - 1
	k := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return k
}
