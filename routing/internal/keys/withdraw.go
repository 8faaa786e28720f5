package keys

import (
	"cmp"
	"container/heap"
	"math"
	"slices"
	"time"

	backlog "github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/routing/stats"
)

// This file has the operations with which an operator inspects and changes the queues of a partition. Like queues.go,
// it has no clock and does no I/O.

// listWaiting returns the first unfinished messages that match q, including assigned ones.
func (l *keyQueues) listWaiting(q waiting.Query) waiting.Listing {
	found, heads := lowest[waiting.Entry]{limit: q.Limit, bound: math.MaxUint64}, l.keys
	if len(q.Key) > 0 {
		heads = map[string]*message{}
		if head := l.keys[string(q.Key)]; head != nil {
			heads[head.key] = head
		}
	}
	for _, head := range heads {
		first := head.describe()
		if q.Limit == 1 && head.failure != nil {
			first.LastError = head.failure.LastError
		}
		if q.Matches(head.kind, head.key, first) {
			found.add(head.seq, first)
		}
		for i := head.firstAfter(q.After); i < len(head.rest) && (q.State == "" || q.State == stats.QueuedReady); i++ {
			e := waiting.Entry{Seq: head.rest[i].seq, Assigned: i < head.assignedFollowers()}
			if q.Matches(l.kinds[head.rest[i].kind].name, head.key, e) && !found.add(e.Seq, e) {
				break
			}
		}
	}
	return collectEntries(found)
}

func collectEntries(found lowest[waiting.Entry]) (l waiting.Listing) {
	found.trim()
	for _, item := range found.items {
		l.Entries = append(l.Entries, item.value)
	}
	if len(l.Entries) == found.limit {
		l.Last = l.Entries[found.limit-1].Seq
	}
	return l
}

// isAssigned reports whether a worker has the message. It may still be waiting there for a limit or a handler slot.
func (m *message) isAssigned() bool { return m.running || m.pending != nil }

// firstAfter returns the index of the first message behind the head m that comes after a sequence.
func (m *message) firstAfter(seq uint64) int {
	i, _ := slices.BinarySearchFunc(m.rest, seq+1, func(q queued, seq uint64) int { return cmp.Compare(q.seq, seq) })
	return i
}

// assignedFollowers returns how many messages behind the head m are in its assignment.
func (m *message) assignedFollowers() int {
	if !m.running {
		return 0
	}
	return m.batched
}

// withdraw finishes the messages with the given ascending sequences without running them. If one is the head of its key,
// the next message becomes eligible. Assigned messages stay, because their worker decides whether they start.
func (l *keyQueues) withdraw(seqs []uint64) (w backlog.Withdrawal) {
	if len(seqs) == 0 {
		return w
	}
	wanted := func(seq uint64) bool { _, ok := slices.BinarySearch(seqs, seq); return ok }
	for _, head := range l.keys {
		from, to := head.firstAfter(seqs[0]-1), head.firstAfter(seqs[len(seqs)-1])
		kept := from
		for i := from; i < to; i++ {
			q := head.rest[i]
			if wanted(q.seq) && i >= head.assignedFollowers() {
				w.Withdrawn, l.size = append(w.Withdrawn, q.seq), l.size-1
				delete(l.final, q.seq)
				l.finished = append(l.finished, finishedMessage{q.seq, l.now.UnixNano()})
				continue
			}
			if wanted(q.seq) {
				w.Remaining = append(w.Remaining, q.seq)
			}
			head.rest[kept], kept = q, kept+1
		}
		if kept < to {
			head.rest = cutRange(head.rest, kept, to)
		}
		switch {
		case !wanted(head.seq):
		case head.isAssigned():
			w.Remaining = append(w.Remaining, head.seq)
		default:
			w.Withdrawn = append(w.Withdrawn, head.seq)
			l.scheduleHead(l.popHead(head))
		}
	}
	l.delayed = slices.DeleteFunc(l.delayed, func(m *message) bool { return m.done })
	heap.Init(&l.delayed)
	return w
}

// endBackoff makes a head eligible, and returns false if it is not in a backoff.
func (l *keyQueues) endBackoff(seq uint64) bool {
	i := slices.IndexFunc(l.delayed, func(m *message) bool { return m.seq == seq && !m.done })
	if i < 0 {
		return false
	}
	m := heap.Remove(&l.delayed, i).(*message)
	m.retryAt = time.Time{}
	l.scheduleHead(m)
	return true
}

// listWaiting is keyQueues.listWaiting for lanes. The key of the query is the name of a lane.
func (q *laneQueues) listWaiting(query waiting.Query) waiting.Listing {
	found := lowest[waiting.Entry]{limit: query.Limit, bound: math.MaxUint64}
	for _, m := range q.queues.keys {
		if query.Matches(q.kind, m.lane.name, m.describe()) {
			found.add(m.seq, m.describe())
		}
	}
	for _, l := range q.lanes {
		from, _ := l.findWaiting(query.After + 1)
		for _, w := range l.waiting[from:] {
			if e := (waiting.Entry{Seq: w.seq}); !query.Matches(q.kind, l.name, e) || !found.add(e.Seq, e) {
				break
			}
		}
	}
	return collectEntries(found)
}

// withdraw is keyQueues.withdraw for lanes.
func (q *laneQueues) withdraw(seqs []uint64, now time.Time) (w backlog.Withdrawal) {
	if len(seqs) == 0 {
		return w
	}
	var open []*message
	for _, seq := range seqs {
		if m := q.queues.keys[keyOfSeq(seq)]; m != nil {
			open = append(open, m)
		}
	}
	w = q.queues.withdraw(seqs)
	for _, m := range open {
		if l := m.lane; m.done {
			l.again, l.open = slices.DeleteFunc(l.again, func(m *message) bool { return m.done }), l.open-1
			q.place(l, now)
		}
	}
	for _, l := range q.lanes {
		from, _ := l.findWaiting(seqs[0])
		to, _ := l.findWaiting(seqs[len(seqs)-1] + 1)
		kept := slices.DeleteFunc(l.waiting[from:to], func(m waitingMessage) bool {
			_, wanted := slices.BinarySearch(seqs, m.seq)
			if wanted {
				w.Withdrawn, q.waiting = append(w.Withdrawn, m.seq), q.waiting-1
				q.queues.addFinished(q.kind, m.seq)
				delete(q.crashes, m.seq)
			}
			return wanted
		})
		if len(kept) < to-from {
			l.waiting = cutRange(l.waiting, from+len(kept), to)
			q.place(l, now)
		}
	}
	return w
}

// cutRange is slices.Delete, but moves the shorter side, so that dropping a long queue from its front takes linear time.
func cutRange[T any](s []T, from, to int) []T {
	switch {
	case to-from == len(s):
		return nil // An empty slice would keep the array alive.
	case from < len(s)-to:
		copy(s[to-from:], s[:from])
		return s[to-from:]
	}
	return slices.Delete(s, from, to)
}
