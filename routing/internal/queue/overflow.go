package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// All kinds share the consumer of a mailbox, and that of a node's broadcasts. So that a slow or paused kind holds up no other,
// each kind has its own quota of in-flight messages, and the puller keeps pulling past those that exceed it. They wait in
// the overflow, in stream order and unacknowledged. Beyond a budget of memory, only their sequences are kept.
//
// This file has no clock and does no I/O. overflowloop.go connects it to the puller.

const (
	maxOverflow      = 20_000  // messages per consumer
	maxOverflowBytes = 8 << 20 // for their headers and bodies
	entryOverhead    = 1 << 10 // the memory of a parsed message beyond its size on the wire
	// quotaPerSlot lets a kind have the next message ready for each of its handler slots.
	quotaPerSlot = 2
)

// overflow holds the messages that exceed the quotas of their kinds. Only the event loop accesses it.
type overflow struct {
	lines  map[string]*kindLine // by kind; nil unless kinds compete for the consumer
	bySeq  map[uint64]*overflowMessage
	active int // the in-flight messages that count toward a quota
	bytes  int
	// mayShed says that the NATS user may read a message again.
	mayShed bool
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

func (o *overflow) add(m *overflowMessage) {
	if o.mayShed && o.bytes+m.size > maxOverflowBytes {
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
