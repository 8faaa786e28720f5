package keys

import (
	"slices"
	"time"
)

// message is the dispatcher's record of a message that it has read. It does not include the payload.
type message struct {
	seq      uint64
	key      string
	kind     string
	stored   time.Time
	failures int // failed attempts
	crashes  int // consecutive attempts during which the node crashed

	pending *pendingRun // a run in progress whose result must be awaited
	retryAt time.Time   // when the retry is due; zero unless the message is in backoff
	batched int         // how many following messages are in the same assignment
	running bool
	done    bool
}

// keyQueues holds the unfinished messages of a partition in one FIFO queue per key. Only the head of a queue is
// eligible to run. The type has no clock and does no I/O.
type keyQueues struct {
	all       []*message            // in stream order; includes finished messages until compact runs
	keys      map[string][]*message // the queue of each key
	kinds     []*kindQueue
	kindIndex int        // round-robin position in kinds
	delayed   []*message // queue heads in retry backoff
	size      int        // number of unfinished messages
	finished  []uint64   // finished messages that may still be in the stream
}

// kindQueue holds the queue heads of one kind. Each kind has its own adaptive concurrency limit, which shrinks when
// workers refuse a message, so a saturated kind does not delay the others.
type kindQueue struct {
	name    string
	ready   []*message // in the order in which they became eligible
	running int
	// limit caps running. It starts at 1, because a message that crashes its node also gets a crash counted against
	// every message that runs beside it.
	limit          int
	pausedUntil    time.Time // no message starts before this time
	unhandledSince time.Time // since when no node has handled the kind; zero if one does
}

// forKind returns the queue of a kind, creating it if necessary.
func (l *keyQueues) forKind(name string) *kindQueue {
	for _, k := range l.kinds {
		if k.name == name {
			return k
		}
	}
	k := &kindQueue{name: name, limit: 1}
	l.kinds = append(l.kinds, k)
	return k
}

// add appends a message. Messages must be added in stream order.
func (l *keyQueues) add(m *message) {
	if l.keys == nil {
		l.keys = map[string][]*message{}
	}
	l.all = append(l.all, m)
	l.size++
	l.keys[m.key] = append(l.keys[m.key], m)
	if len(l.keys[m.key]) == 1 {
		l.scheduleHead(m)
	}
}

// scheduleHead makes the head of a key's queue eligible, either immediately or after its backoff.
func (l *keyQueues) scheduleHead(m *message) {
	k := l.forKind(m.kind)
	switch {
	case m.pending != nil: // already running, so it must not wait for the limit
		k.ready = slices.Insert(k.ready, 0, m)
		k.limit++
	case m.retryAt.IsZero():
		k.ready = append(k.ready, m)
	default:
		l.delayed = append(l.delayed, m)
	}
}

// dropKey marks all queued messages of a key as done. This dispatcher must not have assigned any of them.
func (l *keyQueues) dropKey(key string) {
	for _, m := range l.keys[key] {
		m.done = true
		l.size--
	}
	delete(l.keys, key)
}

// tick makes messages eligible whose backoff has elapsed. It also raises each kind's concurrency limit, because workers
// may have free handler slots again.
func (l *keyQueues) tick(now time.Time) {
	l.delayed = slices.DeleteFunc(l.delayed, func(m *message) bool {
		due := !now.Before(m.retryAt)
		if due {
			m.retryAt = time.Time{}
			l.scheduleHead(m)
		}
		return due
	})
	for _, k := range l.kinds {
		k.limit = min(k.limit+1+k.limit/8, maxRunsPerKind)
	}
}

// startNext returns the next message to assign, or nil if none is eligible. The message counts as running until it is
// passed to finish, retry or requeueRefused.
func (l *keyQueues) startNext(now time.Time) *message {
	for range l.kinds {
		l.kindIndex = (l.kindIndex + 1) % len(l.kinds)
		k := l.kinds[l.kindIndex]
		for len(k.ready) > 0 && k.running < k.limit && !now.Before(k.pausedUntil) {
			m := k.ready[0]
			k.ready[0], k.ready = nil, k.ready[1:]
			if !m.done {
				k.running++
				m.running = true
				return m
			}
		}
	}
	return nil
}

// extendBatch returns the messages after m that can join its assignment. A message that may have crashed a node always
// runs alone.
func (l *keyQueues) extendBatch(m *message) (next []uint64) {
	queue := l.keys[m.key]
	for _, n := range queue[1:min(len(queue), l.forKind(m.kind).limit, maxBatchSize)] {
		if m.pending != nil || m.crashes > 0 || n.kind != m.kind || n.pending != nil || n.failures+n.crashes > 0 {
			break
		}
		next = append(next, n.seq)
	}
	m.batched = len(next)
	return next
}

// finish marks a running message as done and schedules the next message of its key.
func (l *keyQueues) finish(m *message) {
	l.forKind(m.kind).running--
	if next := l.popHead(m); next != nil {
		l.scheduleHead(next)
	}
}

// popHead marks the head of a queue as done and returns the new head, or nil.
func (l *keyQueues) popHead(m *message) *message {
	m.done = true
	l.size--
	queue := l.keys[m.key][1:]
	if len(queue) == 0 {
		delete(l.keys, m.key)
		return nil
	}
	l.keys[m.key] = queue
	return queue[0]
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
	m.running = false
	k.ready = slices.Insert(k.ready, 0, m)
	k.limit, k.pausedUntil = max(k.running, 1), pause
}

// compact moves finished messages to the finished list and returns the unfinished ones in stream order.
func (l *keyQueues) compact() []*message {
	l.all = slices.DeleteFunc(l.all, func(m *message) bool {
		if m.done {
			l.finished = append(l.finished, m.seq)
		}
		return m.done
	})
	return l.all
}
