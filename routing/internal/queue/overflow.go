package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// All kinds share the consumer of a mailbox, and that of a node's broadcasts. So that a slow or paused kind holds up no other,
// each kind has its own quota of in-flight messages, and the puller keeps pulling past those that exceed it. They wait in
// the overflow, in stream order and unacknowledged. Beyond a budget of memory, only their sequences are kept.
//
// This file has no clock and does no I/O. puller_overflow.go connects it to the puller.

const (
	maxOverflow      = 20_000  // messages per consumer
	maxOverflowBytes = 8 << 20 // for their headers and bodies
	entryOverhead    = 1 << 10 // the memory of a parsed message beyond its size on the wire
	// quotaPerSlot lets a kind have the next message ready for each of its handler slots.
	quotaPerSlot = 2
	// overflowAckWait replaces the ack deadline of a message in the overflow. Extending thousands of deadlines every few seconds
	// would overload the servers.
	overflowAckWait = 5 * time.Minute
	// overflowGraceTicks is how long a message keeps its ordinary deadline, because most wait only briefly.
	overflowGraceTicks = 6
)

// overflow holds the messages that exceed the quotas of their kinds. Only the event loop accesses it.
type overflow struct {
	lines  map[string]*kindLine // by kind; nil unless kinds compete for the consumer
	bySeq  map[uint64]*overflowMessage
	active int // the in-flight messages that count toward a quota
	bytes  int

	overtakers []uint64 // the mail that was acknowledged while other mail waited here
	isDeleting bool     // whether the result of takeOvertakers is being deleted
}

// kindLine is the part of the overflow that belongs to one kind.
type kindLine struct {
	runner    *handler.Runner
	active    int
	waiting   []*overflowMessage // sorted by sequence
	isLoading bool
}

// overflowMessage is a delivered message that is not in flight on this node yet.
type overflowMessage struct {
	line   *kindLine
	seq    uint64
	stored time.Time
	reply  string
	entry  *msgstore.Entry // nil if it has to be read again
	size   int             // what entry takes of the budget
	// postponeAt is the tick at which its redelivery has to be postponed, again if isPostponed.
	postponeAt  int
	isPostponed bool
}

func (l *kindLine) find(seq uint64) int {
	i, _ := slices.BinarySearchFunc(l.waiting, seq, func(m *overflowMessage, seq uint64) int { return cmp.Compare(m.seq, seq) })
	return i
}

// mustDivert reports whether a delivery has to wait in the overflow. hasCapacity says that the quota of its kind has room.
func (l *kindLine) mustDivert(e *msgstore.Entry, hasCapacity bool) bool {
	if isFirst := l.find(e.Seq) == 0; isFirst && hasCapacity {
		return false
	}
	// Leave returns the overflow with naks, which count as crashes, so a suspect waits for the quarantine instead.
	return !delivery.IsSuspect(e.StoredCrashes())
}

// divert adds a delivery that has the given reply subject and size on the wire.
func (o *overflow) divert(e *msgstore.Entry, line *kindLine, reply string, size, tick int) {
	// A message that crashes its node returns at the head of its line, so this one has only been waiting.
	e.Deliveries -= e.Redeliveries
	e.Redeliveries = 0

	o.add(&overflowMessage{
		line: line, seq: e.Seq, stored: e.Time, reply: reply, entry: e, size: size + entryOverhead,
		postponeAt: tick + overflowGraceTicks,
	})
}

// postpone records that the redelivery of m is postponed at a tick, and returns the verdict that does that.
func (m *overflowMessage) postpone(tick int) ackVerdict {
	m.isPostponed = true
	m.postponeAt = tick + int(overflowAckWait/tickInterval/2)
	return nakAfter(overflowAckWait)
}

func (o *overflow) add(m *overflowMessage) {
	if o.bytes+m.size > maxOverflowBytes {
		m.entry = nil
		m.size = 0
	}
	o.bytes += m.size
	o.bySeq[m.seq] = m
	m.line.waiting = slices.Insert(m.line.waiting, m.line.find(m.seq), m)
}

func (o *overflow) remove(m *overflowMessage) {
	o.bytes -= m.size
	delete(o.bySeq, m.seq)
	l := m.line
	if i := l.find(m.seq); i > 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		return
	}
	l.waiting[0] = nil
	l.waiting = l.waiting[1:]
}

// isFull reports whether the puller has to stop pulling.
func (o *overflow) isFull() bool { return len(o.bySeq) >= maxOverflow || o.bytes > maxOverflowBytes }

// countActive records that a message of a line, which may be nil, has entered or left the node.
func (o *overflow) countActive(l *kindLine, delta int) {
	if l != nil {
		l.active += delta
		o.active += delta
	}
}

// findOldestPostponed returns the lowest sequence of a message that has waited for long, and false if there is none.
func (o *overflow) findOldestPostponed() (seq uint64, ok bool) {
	seq = math.MaxUint64
	for _, l := range o.lines {
		if len(l.waiting) > 0 && l.waiting[0].isPostponed {
			seq = min(seq, l.waiting[0].seq)
			ok = true
		}
	}
	return seq, ok
}

// noteAckedMail records a handled message, which has overtaken those that wait.
func (o *overflow) noteAckedMail(seq uint64) {
	if len(o.bySeq) > 0 {
		o.overtakers = append(o.overtakers, seq)
	}
}

// takeOvertakers returns the handled mail behind a message that waits for long, and whether to delete it now. No purge reaches
// it, and it would fill the mailbox of its own kind. The caller resets isDeleting.
func (o *overflow) takeOvertakers(mayDelete bool) (seqs []uint64, ok bool) {
	if len(o.bySeq) == 0 {
		o.overtakers = nil
		return nil, false
	}

	oldest, ok := o.findOldestPostponed()
	if !ok || o.isDeleting || !mayDelete {
		o.overtakers = o.overtakers[max(len(o.overtakers)-maxOverflow, 0):]
		return nil, false
	}

	seqs = slices.DeleteFunc(o.overtakers, func(seq uint64) bool { return seq < oldest })
	o.overtakers = nil
	o.isDeleting = true
	return seqs, true
}
