package keys

import (
	"time"

	backlog "github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
)

// scheduler is the part of a dispatcher in which keys and lanes differ: which message starts next, and what a checkpoint
// says about those that wait. Only the event loop calls it.
type scheduler interface {
	// resume continues from the recovered state.
	resume() error
	// add queues the next message of the partition, unless the recovered state shows that it is done.
	add(read.Message)
	// next returns the message that leads the next assignment, or nil, and the sequences of those that follow.
	next(now time.Time) (m *message, followers []uint64)
	// countKeys returns how many keys or lanes have unfinished messages, and how many of those are known to be runnable. A limit
	// can hold back any lane, so none is.
	countKeys() (all, runnable int)
	// hasMore reports whether further messages of a kind are eligible.
	hasMore(kind string) bool
	// record applies the result of an assignment. An error ends the term.
	record(m *message, result runResult, err error) error
	// tick starts the scheduler's own periodic work.
	tick(now time.Time)
	// wake fires when next may have a message although nothing else has happened. It may be nil.
	wake() <-chan time.Time
	// snapshot returns a checkpoint with at most limit entries in each of its parts.
	snapshot(now time.Time, limit, maxBytes int) checkpoint
	// snapshotCost returns how much the scheduler's share of p should postpone the next checkpoint.
	snapshotCost(p checkpoint) time.Duration
	// floor returns a sequence before which all messages are done.
	floor() uint64
	list(waiting.Query) waiting.Listing
	withdraw(seqs []uint64) backlog.Withdrawal
}

// keyScheduler starts the first message of each key.
type keyScheduler struct{ d *dispatcher }

func (s keyScheduler) resume() error            { return nil }
func (s keyScheduler) add(m read.Message)       { s.d.addToKey(m) }
func (s keyScheduler) hasMore(kind string) bool { return s.d.queues.forKind(kind).eligible() > 0 }
func (s keyScheduler) countKeys() (all, runnable int) {
	return len(s.d.queues.keys), s.d.queues.countRunnable()
}
func (s keyScheduler) tick(time.Time)                        {}
func (s keyScheduler) wake() <-chan time.Time                { return nil }
func (s keyScheduler) snapshotCost(checkpoint) time.Duration { return 0 }
func (s keyScheduler) floor() uint64                         { return s.d.queues.firstUnfinished(s.d.cursor + 1) }

func (s keyScheduler) next(now time.Time) (m *message, followers []uint64) {
	if m = s.d.queues.startNext(now); m != nil {
		followers = s.d.queues.extendBatch(m)
	}
	return m, followers
}

func (s keyScheduler) record(m *message, result runResult, err error) error {
	return s.d.recordResult(m, result, err)
}

func (s keyScheduler) snapshot(now time.Time, limit, maxBytes int) checkpoint {
	return s.d.queues.snapshot(now, limit, maxBytes)
}

func (s keyScheduler) list(q waiting.Query) waiting.Listing {
	return s.d.queues.listWaiting(q)
}

func (s keyScheduler) withdraw(seqs []uint64) backlog.Withdrawal { return s.d.queues.withdraw(seqs) }

// laneScheduler lets the lanes of a kind take turns within their limits. Its state is dispatcher.lanes.
type laneScheduler struct{ d *dispatcher }

func (s laneScheduler) resume() error                       { return s.d.resumeLanes() }
func (s laneScheduler) next(time.Time) (*message, []uint64) { return s.d.startNextInLane() }
func (s laneScheduler) hasMore(string) bool                 { return s.d.lanes.ready.Len() > 0 }
func (s laneScheduler) countKeys() (all, runnable int)      { return s.d.lanes.busy, 0 }
func (s laneScheduler) tick(now time.Time)                  { s.d.tickLanes(now) }
func (s laneScheduler) wake() <-chan time.Time              { return s.d.lanes.wake.C }
func (s laneScheduler) add(m read.Message)                  { s.d.readLaneMessage(m, bodySize(m)) }

func (s laneScheduler) record(m *message, result runResult, err error) error {
	return s.d.recordLaneResult(m, result, err)
}

func (s laneScheduler) snapshot(_ time.Time, limit, _ int) checkpoint {
	p := s.d.lanes.snapshot(s.d.laneTime(), limit)
	p.Lanes.At = s.d.clock.FromLocal(time.UnixMilli(p.Lanes.At)).UnixMilli()
	p.Lanes.Seen = s.d.cursor
	s.d.lanes.recordPauses(&p.Lanes, s.d.clock.Now(), limit/8)
	return p
}

func (s laneScheduler) snapshotCost(p checkpoint) time.Duration {
	return time.Duration(len(p.Lanes.Heads)+len(p.Lanes.Buckets)+len(s.d.lanes.lanes)) * time.Microsecond
}

func (s laneScheduler) floor() uint64 {
	return s.d.lanes.firstWaiting(s.d.queues.firstUnfinished(s.d.cursor + 1))
}

func (s laneScheduler) list(q waiting.Query) waiting.Listing {
	return s.d.lanes.listWaiting(q)
}

func (s laneScheduler) withdraw(seqs []uint64) backlog.Withdrawal {
	w := s.d.lanes.withdraw(seqs, s.d.laneTime())
	for _, seq := range w.Withdrawn {
		s.d.lanes.index.recordFinished(seq)
	}
	return w
}
