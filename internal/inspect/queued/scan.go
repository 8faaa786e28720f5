package queued

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

const (
	firstBatchSize = 128 // Most searches want only one page.
	maxBatchSize   = 1000
	maxBatchBytes  = 4 << 20
)

// queue is one queue during one scan.
type queue interface {
	// read examines about size messages after a sequence. It may omit those that cannot match the scan's filter.
	read(ctx context.Context, after uint64, size int) (batch, error)
	// remove removes messages of the latest batch, and returns how many of them were still waiting.
	remove(ctx context.Context, ms []Message) (int, error)
}

// timedQueue is a queue in which messages can wait for a time.
type timedQueue interface {
	// makeDue ends the delay or backoff of m, and returns false if m is not waiting for it any more.
	makeDue(ctx context.Context, m Message) (bool, error)
}

// batch is the result of reading a queue.
type batch struct {
	waiting []Message // in stream order
	counted int       // further matches, which a scan that only counts did not have to read
	scanned int
	last    uint64 // the sequence after which the next read continues
	more    bool
}

// scan is the state of one operation.
type scan struct {
	*Inspector
	filter             Filter
	counting, dropping bool
	downstream         bool      // see run
	since              time.Time // see skipOlder
	progress           stats.QueuedProgress

	infos       map[wire.Stream]*jetstream.StreamInfo // as first seen, so that a scan ends although messages keep arriving
	release     map[queueName][]uint64                // see releaseHeld
	hasCanceled bool                                  // whether a drop has canceled a job
	refusal     error                                 // why a job has kept its message from being dropped
	isUnsure    bool                                  // whether a purge has met delivered messages that it could not tell from finished ones
	tooLate     int                                   // the dropped messages that a node had started
	blockers    []Message                             // see dropBatch
	withdrawing []*dispatchedQueue                    // see removeWithdrawn
	edited      []groupstate.Edited                   // see fenceDispatchers
	undoing     []timedMessage                        // see expediteUndos
}

// run passes each batch of matches to visit, until that returns false.
//
// A purge and its count visit the queues downstream, in the direction in which messages move, and look at each family
// only when they reach it. A message that moves meanwhile is then met again instead of being missed.
func (s *scan) run(ctx context.Context, visit func(queue, batch) (bool, error)) error {
	s.filter.normalize()
	if err := s.filter.check(); err != nil {
		return err
	}
	from, _ := parseCursor(s.filter.Cursor)
	s.downstream = from.downstream || s.isUrgent() && s.filter.Cursor == "" && s.filter.Limit == 0
	order := families()
	if s.downstream {
		slices.Reverse(order)
	}
	for _, family := range order[max(slices.Index(order, from.family), 0):] {
		if s.downstream {
			clear(s.infos)
		}
		parts, err := s.listParts(ctx, family)
		if err != nil {
			return err
		}
		for _, part := range parts {
			at := position{queueName: queueName{family, part}}
			if family == from.family && part < from.part {
				continue
			} else if at.queueName == from.queueName {
				at = from.position
			}
			if more, err := s.scanQueue(ctx, at, visit); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

// listParts returns the queues of a family that can hold matches, sorted.
func (s *scan) listParts(ctx context.Context, family wire.Family) ([]string, error) {
	f := &s.filter
	ready := allows(f.State, stats.QueuedReady)
	switch {
	case family == wire.EventLog:
		return s.listSubscriptions(ctx)
	case f.Group != "" && family != wire.WorkQueue && family != wire.Due && family != retryFamily:
		return nil, nil // A replayed dead letter of an event passes only through those queues.
	case family == wire.WorkQueue && ready && f.Key == "" && f.Node == "":
		return s.listStored(ctx, wire.Work, family, f.Kind)
	case family == wire.LaneQueue && f.Key == "" && f.Node == "":
		return s.listStored(ctx, wire.Lanes, family, f.Kind)
	case family == wire.Mailbox && ready && f.Key == "" && f.Lane == "":
		return s.listStored(ctx, wire.Mail, family, f.Node)
	case family == wire.Keyed && f.Node == "" && f.Lane == "" && f.Key != "":
		return []string{strconv.Itoa(wire.PartitionOf(f.Key))}, nil
	case family == wire.Keyed && f.Node == "" && f.Lane == "":
		return s.listStored(ctx, wire.Keys, family, "")
	case family == wire.Due && ready, family == retryFamily, family == delayedFamily && allows(f.State, stats.QueuedDelayed):
		return []string{""}, nil
	}
	return nil, nil
}

// listStored returns the queues of a family for which a stream holds messages. If only is set, it omits the others.
func (s *scan) listStored(ctx context.Context, stream wire.Stream, family wire.Family, only string) (parts []string, err error) {
	var info *jetstream.StreamInfo
	err = natsio.Retry(ctx, s.NC, func(ctx context.Context) error {
		info, err = read.Info(ctx, s.JS, s.Cluster.Stream(stream), s.Cluster.Subject(family, ">"))
		return err
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for subject := range info.State.Subjects {
		part := queueOf(s.Cluster, subject).part
		if allows(only, part) && (family != wire.WorkQueue || s.filter.allowsKind(part)) && (queueName{family, part}).isValid() {
			parts = append(parts, part)
		}
	}
	slices.Sort(parts)
	return slices.Compact(parts), nil
}

// scanQueue reads one queue from a position on. It returns false if the scan is over.
func (s *scan) scanQueue(ctx context.Context, at position, visit func(queue, batch) (bool, error)) (bool, error) {
	at, hasNewer, err := s.skipOlder(ctx, at)
	if err != nil || !hasNewer {
		return err == nil, err
	}
	q, err := s.openQueue(ctx, at.queueName)
	if err != nil {
		return false, err
	}
	size := firstBatchSize
	if s.filter.ID != "" && s.filter.Limit == 1 && at.seq > 0 { // The cursor probably points at the message.
		size = 1
	}
	for ; ; size = min(max(4*size, firstBatchSize), maxBatchSize) {
		begin := time.Now()
		b, err := s.readWithRetries(ctx, q, at.seq, size)
		if err != nil {
			return false, err
		}
		b.waiting = slices.DeleteFunc(b.waiting, func(m Message) bool { return !s.filter.matches(&m) })
		worked, full := time.Since(begin), s.applyLimit(&b)
		for i := range b.waiting {
			b.waiting[i].Ref = position{at.queueName, b.waiting[i].Seq}.String()
		}
		if more, err := visit(q, b); err != nil || !more {
			return false, err
		}
		at.seq = max(at.seq, b.last)
		s.progress.Scanned += b.scanned
		s.progress.Matched += len(b.waiting) + b.counted
		resume := cursor{at, s.downstream}
		if len(s.blockers) > 0 { // A purge that resumes must meet them again.
			resume.seq = s.blockers[0].Seq - 1
		}
		s.progress.Cursor = resume.String()
		if s.filter.Progress != nil {
			s.filter.Progress(s.progress)
		}
		if full {
			return false, nil
		}
		if !s.isUrgent() {
			s.pacer.Charge(worked)
			s.pacer.Wait(ctx, s.JS, s.Cluster)
		}
		if err := context.Cause(ctx); err != nil || !b.more {
			return err == nil, err
		}
	}
}

// isUrgent reports whether the scan is a purge or the count that precedes one. Neither is paced, because the messages
// are meant to be gone before they run.
func (s *scan) isUrgent() bool { return s.dropping || s.counting && !s.filter.SentBefore.IsZero() }

// applyLimit cuts the matches beyond the filter's limit from b, and reports whether the limit is reached.
func (s *scan) applyLimit(b *batch) bool {
	left := s.filter.Limit - s.progress.Matched
	if s.filter.Limit == 0 || len(b.waiting)+b.counted < left {
		return false
	}
	if len(b.waiting) >= left {
		b.waiting, b.last = b.waiting[:left], b.waiting[left-1].Seq
	}
	b.counted = left - len(b.waiting)
	return true
}

// readWithRetries retries a read through a leader election in NATS or a takeover of a dispatcher.
func (s *scan) readWithRetries(ctx context.Context, q queue, after uint64, size int) (b batch, err error) {
	err = natsio.Retry(ctx, s.NC, func(ctx context.Context) error {
		b, err = q.read(ctx, after, size)
		return err
	}, natsio.LargeReply())
	if err != nil && ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	return b, err
}

func (s *scan) openQueue(ctx context.Context, name queueName) (queue, error) {
	switch name.family {
	case retryFamily, delayedFamily:
		return s.openLater(ctx, name)
	case wire.EventLog:
		return s.openEvents(ctx, name.part)
	case wire.Keyed, wire.LaneQueue:
		return s.openDispatched(ctx, name)
	default:
		return s.openConsumer(ctx, name)
	}
}

// streamInfo returns the state that a stream had when the scan first needed it.
func (s *scan) streamInfo(ctx context.Context, stream wire.Stream) (*jetstream.StreamInfo, error) {
	if info := s.infos[stream]; info != nil {
		return info, nil
	}
	info, err := provision.Describe(ctx, s.JS, s.Cluster.Stream(stream))
	if s.infos == nil {
		s.infos = map[wire.Stream]*jetstream.StreamInfo{}
	}
	s.infos[stream] = info
	return info, err
}

// lookUp returns the message with a reference if it is waiting.
func (s *scan) lookUp(ctx context.Context, ref string) (queue, Message, error) {
	at, err := parseRef(ref)
	if err != nil {
		return nil, Message{}, err
	}
	q, err := s.openQueue(ctx, at.queueName)
	if errors.Is(err, natsio.ErrMissing) {
		return nil, Message{}, notQueued(ref)
	} else if err != nil {
		return nil, Message{}, err
	}
	b, err := s.readWithRetries(ctx, q, max(at.seq, 1)-1, 1)
	if err != nil {
		return nil, Message{}, err
	}
	if len(b.waiting) == 0 || b.waiting[0].Seq != at.seq {
		return nil, Message{}, notQueued(ref)
	}
	b.waiting[0].Ref = ref
	return q, b.waiting[0], nil
}

// span is the part of a stream that holds a queue.
type span struct {
	stream, subject string
	end             uint64 // the last sequence that the scan covers
}

// readSpan returns up to size consecutive messages of a span after a sequence, and none only at its end. The first one
// comes from the leader, because a replica may still have messages that the caller has just removed.
func (s *scan) readSpan(ctx context.Context, in span, after uint64, size int) ([]read.Message, error) {
	first, ok, err := read.Get(ctx, s.NC, in.stream, read.Query{Seq: after + 1, NextBySubj: in.subject})
	if err != nil || !ok || first.Seq > in.end {
		return nil, err
	}
	all := []read.Message{first}
	if size == 1 || first.Seq == in.end {
		return all, nil
	}
	page, err := read.Page(ctx, s.NC, in.stream,
		read.Query{Seq: first.Seq + 1, NextBySubj: in.subject, Batch: size - 1, MaxBytes: maxBatchBytes})
	return append(all, slices.DeleteFunc(page, func(m read.Message) bool { return m.Seq > in.end })...), err
}
