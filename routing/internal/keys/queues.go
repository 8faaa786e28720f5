package keys

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/request"
)

// message is the oldest unfinished message of a key, called its head, together with the queue behind it. It does not
// include the payload.
type message struct {
	seq      uint64
	key      string
	kind     string
	stored   time.Time
	failures int // failed attempts
	crashes  int // consecutive attempts during which the node crashed

	pending *pendingRun // a run in progress whose result must be awaited
	retryAt time.Time   // when the retry is due; zero unless the message is in backoff
	running bool
	done    bool
	failure *waiting.Failure // nil until an attempt fails under this dispatcher

	// These fields are set only for a message from a lane.
	lane   *lane
	worker request.Node // of the assignment that this message leads

	rest    []queued   // the later messages of the key, in stream order
	batched int        // how many of rest are in the same assignment
	others  []*message // the heads of other keys that follow in the assignment that this message leads
}

// queued is a message behind the head of its key. It takes 24 bytes, because one key may have millions of them.
type queued struct {
	seq     uint64
	stored  int64 // in Unix nanoseconds
	kind    int32 // index into keyQueues.kinds
	crashes int32
}

// finishedMessage is a message that is done and may still be in the stream.
type finishedMessage struct {
	seq uint64
	at  int64 // when it finished, in Unix nanoseconds
}

// keyQueues holds the unfinished messages of a partition in one FIFO queue per key. Only the head of a queue is
// eligible to run, and eligible keys take turns. The type has no clock and does no I/O.
type keyQueues struct {
	keys      map[string]*message // the head of each key
	kinds     []*kindQueue
	kindNames map[string]*kindQueue
	kindIndex int        // round-robin position in kinds
	awaited   []*message // heads that are already running, and so are exempt from concurrency limits
	delayed   retryHeap  // heads in retry backoff
	size      int        // number of unfinished messages
	now       time.Time  // the time of the last tick
	// horizon is at least the sequence of every message that has been assigned or has finished.
	horizon uint64
	// finished is in the order of completion, so the messages of a key are in stream order.
	finished []finishedMessage
	large    map[uint64]bool // the messages that must not be read ahead; see readahead.go
	final    finalFailures
}

// kindQueue holds the eligible heads of one kind. Each kind has its own concurrency limit, so a saturated kind does not
// delay the others.
type kindQueue struct {
	window
	name           string
	index          int32
	ready          []*message // in the order in which they became eligible
	returned       []*message // a stack of heads that were assigned but did not start; they go before ready
	horizon        uint64     // like keyQueues.horizon, for this kind alone
	pausedUntil    time.Time  // no message starts before this time
	isPaused       bool       // in the whole cluster, as of the last tick
	unhandledSince time.Time  // since when no node has handled the kind; zero if one does
	expiry         delivery.Expiry
}

// eligible returns the number of heads that wait for an assignment.
func (k *kindQueue) eligible() int { return len(k.ready) + len(k.returned) }

// takeEligible removes and returns the next eligible head, or nil if there is none.
func (k *kindQueue) takeEligible() (m *message) {
	for k.eligible() > 0 {
		if last := len(k.returned) - 1; last >= 0 {
			m, k.returned[last], k.returned = k.returned[last], nil, k.returned[:last]
		} else {
			m, k.ready[0], k.ready = k.ready[0], nil, k.ready[1:]
		}
		if !m.done {
			return m
		}
	}
	return nil
}

// putBack makes a head that did not start the next eligible one.
func (k *kindQueue) putBack(m *message) {
	m.running = false
	k.returned = append(k.returned, m)
}

// forKind returns the queue of a kind, creating it if necessary.
func (l *keyQueues) forKind(name string) *kindQueue {
	k := l.kindNames[name]
	if k == nil {
		if l.kindNames == nil {
			l.kindNames = map[string]*kindQueue{}
		}
		k = &kindQueue{name: name, index: int32(len(l.kinds)), window: newWindow()}
		l.kinds, l.kindNames[name] = append(l.kinds, k), k
	}
	return k
}

// add appends a message to the queue of its key. Messages must be added in stream order.
func (l *keyQueues) add(m *message) {
	if l.keys == nil {
		l.keys = map[string]*message{}
	}
	k := l.forKind(m.kind)
	if m.pending != nil || m.failures+m.crashes > 0 {
		l.extendHorizon(k, m.seq)
	}
	l.size++
	if head := l.keys[m.key]; head != nil {
		head.rest = append(head.rest, queued{m.seq, m.stored.UnixNano(), k.index, int32(m.crashes)})
		return
	}
	l.keys[m.key] = m
	l.scheduleHead(m)
}

// extendHorizon records that a message of a kind has been assigned or has finished.
func (l *keyQueues) extendHorizon(k *kindQueue, seq uint64) {
	k.horizon, l.horizon = max(k.horizon, seq), max(l.horizon, seq)
}

// addFinished records a finished message that may still be in the stream.
func (l *keyQueues) addFinished(kind string, seq uint64) {
	l.extendHorizon(l.forKind(kind), seq)
	delete(l.final, seq)
	l.finished = append(l.finished, finishedMessage{seq, l.now.UnixNano()})
}

// scheduleHead makes the head of a key's queue eligible, either immediately or after its backoff. m may be nil.
func (l *keyQueues) scheduleHead(m *message) {
	switch {
	case m == nil:
	case m.pending != nil:
		l.awaited = append(l.awaited, m)
	case m.retryAt.IsZero():
		k := l.forKind(m.kind)
		k.ready = append(k.ready, m)
	default:
		heap.Push(&l.delayed, m)
	}
}

// dropKey marks all queued messages of a key as done. This dispatcher must not have assigned any of them.
func (l *keyQueues) dropKey(key string) {
	for m := l.keys[key]; m != nil; {
		m = l.popHead(m)
	}
}

// tick makes messages eligible whose backoff has elapsed, and widens the window of each kind.
func (l *keyQueues) tick(now time.Time) {
	l.now = now
	for len(l.delayed) > 0 && !now.Before(l.delayed[0].retryAt) {
		m := heap.Pop(&l.delayed).(*message)
		m.retryAt = time.Time{}
		l.scheduleHead(m)
	}
	for _, k := range l.kinds {
		if !now.Before(k.pausedUntil) { // No worker has shown meanwhile that it takes more.
			k.widen(k.eligible() > 0)
		}
	}
}

// startNext returns the next message to assign, or nil if none is eligible. The assignment counts as running until a
// message of it is passed to finish, retry or requeueRefused.
func (l *keyQueues) startNext(now time.Time) *message {
	if m := l.startAwaited(); m != nil {
		return m
	}
	for range l.kinds {
		l.kindIndex = (l.kindIndex + 1) % len(l.kinds)
		if k := l.kinds[l.kindIndex]; k.running < k.limit && !now.Before(k.pausedUntil) {
			if m := k.takeEligible(); m != nil {
				return l.markRunning(m)
			}
		}
	}
	return nil
}

// startAwaited is startNext for the messages that are already running on a worker.
func (l *keyQueues) startAwaited() *message {
	for len(l.awaited) > 0 {
		m := l.awaited[0]
		if l.awaited[0], l.awaited = nil, l.awaited[1:]; !m.done {
			return l.markRunning(m)
		}
	}
	return nil
}

// markRunning counts m as the start of an assignment and returns it.
func (l *keyQueues) markRunning(m *message) *message {
	k := l.forKind(m.kind)
	k.running++
	m.running, m.batched = true, 0
	l.extendHorizon(k, m.seq)
	return m
}

// finish marks a running message as done and schedules the next message of its key.
func (l *keyQueues) finish(m *message) {
	l.forKind(m.kind).running--
	l.scheduleHead(l.popHead(m))
}

// popHead marks the head of a queue as done and returns the new head, or nil.
func (l *keyQueues) popHead(m *message) *message {
	rest := m.rest
	m.done, m.rest = true, nil
	l.size--
	l.addFinished(m.kind, m.seq)
	if len(rest) == 0 {
		delete(l.keys, m.key)
		return nil
	}
	q := rest[0]
	next := &message{
		seq: q.seq, key: m.key, kind: l.kinds[q.kind].name, stored: time.Unix(0, q.stored), crashes: int(q.crashes),
	}
	if len(rest) > 1 { // an empty slice would keep the array alive
		next.rest = rest[1:]
	}
	l.keys[m.key] = next
	return next
}

// retry schedules another attempt at the given time, or immediately if the time is zero. Later messages of the key keep
// waiting.
func (l *keyQueues) retry(m *message, after time.Time) {
	l.forKind(m.kind).running--
	m.retryAt, m.running = after, false
	l.scheduleHead(m)
}

// requeueRefused returns a message that no worker accepted to the front of its kind. It lowers the kind's concurrency
// limit and pauses the kind until the given time.
func (l *keyQueues) requeueRefused(m *message, pause time.Time) {
	k := l.forKind(m.kind)
	k.running--
	k.putBack(m)
	k.limit, k.pausedUntil = max(min(k.running, k.limit), 1), pause
}

// firstUnfinished returns the sequence of the oldest unfinished message, or limit if that is lower.
func (l *keyQueues) firstUnfinished(limit uint64) uint64 {
	for _, m := range l.keys {
		limit = min(limit, m.seq)
	}
	return limit
}

// forgetRemoved drops the finished messages that have left the stream: those before a sequence, and the deleted ones.
func (l *keyQueues) forgetRemoved(before uint64, deleted []uint64) {
	deleted = slices.Sorted(slices.Values(deleted))
	left := len(deleted) // They are among the first of what may be millions, so the search stops early.
	l.finished = slices.DeleteFunc(l.finished, func(m finishedMessage) bool {
		if left > 0 {
			if _, found := slices.BinarySearch(deleted, m.seq); found {
				left--
				delete(l.large, m.seq)
				return true
			}
		}
		return m.seq < before
	})
	maps.DeleteFunc(l.large, func(seq uint64, _ bool) bool { return seq < before })
	if len(l.finished) == 0 {
		l.finished = nil // release the array after a large backlog
	}
}

// retryHeap is a min-heap of messages by retryAt.
type retryHeap []*message

func (h *retryHeap) Len() int           { return len(*h) }
func (h *retryHeap) Less(i, j int) bool { return (*h)[i].retryAt.Before((*h)[j].retryAt) }
func (h *retryHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *retryHeap) Push(m any)         { *h = append(*h, m.(*message)) }

func (h *retryHeap) Pop() any {
	last := len(*h) - 1
	m := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return m
}
