package msgstore

import (
	"cmp"
	"context"

	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// DecodeQueued parses a stored message that is addressed to subject. For a message in LATER, that is not the subject
// under which it is stored.
func (s *Store) DecodeQueued(m read.Message, subject string) queued.Message {
	addressed := m
	addressed.Subject = subject
	e := s.Entry(addressed, "")
	out := queued.Message{
		Message: m, State: stats.QueuedReady, Kind: e.Kind, ID: e.ID, Key: m.Header.Get(HeaderKey),
		Lane: flow.LaneOf(m.Header), From: m.Header.Get(wire.HeaderFrom), Failures: e.Failures, Sent: e.Sent,
		Destination: e.Destination,
	}
	if group, _, ok := wire.ParseSubscriptionKind(e.Kind); ok && m.Header.Get(wire.HeaderEvent) != "" {
		out.Group = group // It is a replayed dead letter.
	}
	if node, ok := e.Target.ToNode(); ok {
		out.Node = node
	} else if m.Header.Get(HeaderKind) != "" { // The subject of a topic does not contain the kind.
		out.Kind = KindOf(m.Header)
	}
	return out
}

// QueuedEntry returns a waiting message in the form from which its dead letter is made.
func QueuedEntry(m queued.Message) *Entry {
	to, _ := wire.ParseDestination(m.Destination)
	return &Entry{
		Message: m.Message, Stream: cmp.Or(m.Origin, m.Ref), Destination: m.Destination, Target: to, Kind: m.Kind,
		ID: m.ID, Sent: m.Sent, Failures: m.Failures,
	}
}

// DelayedSubject returns a wildcard for the delayed messages with an ID.
func (s *Store) DelayedSubject(id string) string {
	return s.names.Subject(wire.Delayed, hashToken(id)+".*")
}

// MakeDue makes a delayed message or retry due immediately, and returns false if it has left LATER. If the server fires
// the original at the same moment, Forward deduplicates the two.
func (s *Store) MakeDue(ctx context.Context, m read.Message) (ok bool, err error) {
	due, attempts := replacementFor(m), 0
	due.Header[wire.HeaderSchedule] = []string{formatDueTime(m.Time)}
	err = natsio.Retry(ctx, s.NC, func(ctx context.Context) error {
		attempts++
		_, err := s.publishOnce(ctx, due)
		return err
	})
	if natsio.IsRevisionConflict(err) {
		return attempts > 1, nil // An unanswered attempt may have succeeded.
	}
	return err == nil, err
}
