package msgstore

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/wire"
)

// nats-server fires in rounds: it collects everything that is due, and then stores the copies one by one. Each copy purges the
// subject of its origin, or sets its next tick, whatever that subject holds by then. A message that is replaced or removed
// during its round therefore leaves a stale firing behind, which hits its successor. Every such change takes these steps:
//
//  1. If the old message is due, wait for a barrier.
//  2. Write on the condition that it is still the old message.
//  3. Read the server's time. If the old message is due by now, it may have been collected just before the write. Wait for a
//     barrier, and store the successor again.
//
// Only step 1 uses this node's estimate of the time, and step 3 makes up for a wrong one. Because a caller can fail before
// step 3, a successor also records when its predecessor was due, so that the next change can wait in its place.

// findDue returns the earliest time at which the server can collect a delayed message or a schedule. It returns the zero
// time for the zero message.
func (s *Store) findDue(ctx context.Context, m read.Message) (time.Time, error) {
	if at, once := cron.At(m.Header.Get(wire.HeaderSchedule)); once {
		return at, nil
	}
	if m.Header.Get(wire.HeaderSchedule) == "" {
		return time.Time{}, nil
	}

	schedule := watchSchedule(m)
	if schedule.sharesZone() && schedule.next.After(s.Clock.Now()) {
		return schedule.next, nil
	}

	record, _, err := s.readLater(ctx, s.names.ScheduleRecordSubject(s.scheduleToken(m.Subject), wire.NextTickRecord))
	schedule.applyRecord(record)
	if !schedule.recorded && !schedule.sharesZone() {
		return m.Time, err
	}
	return schedule.next, err
}

// mayBeFiring reports whether a firing may be under way on the subject of m, given the result of findDue.
func (s *Store) mayBeFiring(m read.Message, due time.Time) bool {
	isDue := !due.IsZero() && !due.After(s.Clock.Now())
	return isDue || mayHaveStaleFiring(m)
}

// mayHaveStaleFiring reports whether the predecessor of m was due when m was stored.
func mayHaveStaleFiring(m read.Message) bool {
	return wasStoredAfter(m, wire.HeaderReplacedDue) || wasStoredAfter(m, wire.HeaderCopiedDue)
}

// wasStoredAfter reports whether m has a header with a time that had come when m was stored.
func wasStoredAfter(m read.Message, header string) bool {
	due, err := time.Parse(time.RFC3339Nano, m.Header.Get(header))
	return err == nil && !m.Time.Before(due)
}

// recordDue sets a header to the due time of a predecessor, or deletes it if that time is zero.
func recordDue(h nats.Header, header string, due time.Time) {
	delete(h, header)
	if !due.IsZero() {
		h.Set(header, due.UTC().Format(time.RFC3339Nano))
	}
}

// markCopy prepares m to replace a schedule that has the same ticks. A stale firing does m no harm, so nothing waits for
// it, but the next change has to.
func (s *Store) markCopy(ctx context.Context, m *nats.Msg, original read.Message) error {
	due, err := s.findDue(ctx, original)
	if mayHaveStaleFiring(original) {
		due = original.Time
	}
	recordDue(m.Header, wire.HeaderCopiedDue, due)
	return err
}

// awaitStaleFiring must follow a write that has displaced a message with the given due time, which is zero if there was none.
// It reports whether the message may have been firing, and then waits until that has ended.
func (s *Store) awaitStaleFiring(ctx context.Context, due time.Time) (wasDue bool, err error) {
	if due.IsZero() {
		return false, nil
	}

	now, err := clock.Ask(ctx, s.NC, s.Stream(Later))
	if err != nil || now.Before(due) {
		return false, err
	}
	return true, s.awaitBarrier(ctx)
}

// secureSuccessor must follow the write of m, which has replaced a message with the given due time. It undoes the effect of a
// stale firing. If m has fired by itself in the meantime, Forward deduplicates the second copy.
func (s *Store) secureSuccessor(ctx context.Context, m *nats.Msg, due time.Time) error {
	return s.secureSuccessorWith(ctx, m, due, nil)
}

// secureSuccessorWith is secureSuccessor, but leaves a message that is gone to restore, unless that is nil.
func (s *Store) secureSuccessorWith(ctx context.Context, m *nats.Msg, due time.Time, restore func() error) error {
	wasDue, err := s.awaitStaleFiring(ctx, due)
	if err != nil || !wasDue {
		return err
	}

	current, exists, err := s.readLater(ctx, m.Subject)
	if err != nil {
		return err
	}
	currentDue, err := s.findDue(ctx, current)
	if err != nil {
		return err
	}
	if !exists && restore != nil {
		return restore()
	}
	if !exists {
		current = read.Message{Subject: m.Subject, Header: m.Header, Data: m.Data}
	}

	again := replacementFor(current)
	recordDue(again.Header, wire.HeaderCopiedDue, currentDue)
	return natsio.Retry(ctx, s.NC, func(ctx context.Context) error { return s.replace(ctx, again) })
}

// GuardRemoval calls remove, which removes messages from LATER, so that no stale firing can hit the next message on one of their
// subjects, and no relay can revive them. Those that are due may have fired by then.
func (s *Store) GuardRemoval(ctx context.Context, ms []read.Message, remove func() (hasRemoved bool, err error)) error {
	var earliest time.Time
	isFiring := false
	for _, m := range ms {
		due, err := s.findDue(ctx, m)
		if err != nil {
			return err
		}
		earliest = earlierOf(earliest, due)
		isFiring = isFiring || s.mayBeFiring(m, due)
	}

	// A server that is out of storage fires nothing, and the removal may be what frees space.
	if isFiring {
		if err := s.awaitBarrier(ctx); err != nil && !natsio.IsFull(err) {
			return err
		}
	}

	if err := s.storeReceiptsOf(ctx, ms); err != nil && !natsio.IsFull(err) {
		return err
	}

	hasRemoved, err := remove()
	if err != nil || !hasRemoved {
		return err
	}

	if _, err := s.awaitStaleFiring(ctx, earliest); !natsio.IsFull(err) {
		return err
	}
	return nil
}

// earlierOf returns the earlier of two times, ignoring one that is zero.
func earlierOf(a, b time.Time) time.Time {
	isEarlier := !b.IsZero() && b.Before(a)
	if a.IsZero() || isEarlier {
		return b
	}
	return a
}
