package msgstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/storage"
	"github.com/catga/catga-go/internal/wire"
)

// admission is the admission control for the subjects with a prefix.
type admission struct {
	prefix string
	*storage.Admission
}

// newAdmissions returns the admission control of the streams that retries return to, or that hold checkpoints.
func (s *Store) newAdmissions() []admission {
	of := func(stream wire.Stream, family wire.Family) admission {
		return admission{s.names.Subject(family, ""), storage.NewAdmission(s.JS, s.names.Stream(stream))}
	}
	lanes := of(wire.Lanes, wire.LaneQueue)
	laneStates := lanes
	laneStates.prefix = s.names.Subject(wire.LaneState, "")
	return []admission{of(wire.Work, wire.WorkQueue), of(wire.Mail, wire.Mailbox), of(wire.Keys, wire.Keyed), lanes, laneStates}
}

// findAdmission returns the admission control of a subject, or nil if it has none.
func (s *Store) findAdmission(subject string) *admission {
	for i := range s.admissions {
		if strings.HasPrefix(subject, s.admissions[i].prefix) {
			return &s.admissions[i]
		}
	}
	return nil
}

// Admit refuses m if it would take the space that accepted work needs. The error wraps
// outcome.ErrNotDelivered. Otherwise the caller must call done when its write has ended.
func (s *Store) Admit(ctx context.Context, m *nats.Msg) (done func(), err error) {
	if s.isEvent(m) {
		return s.Events.Admit(ctx, m, publisherOf(ctx, m))
	}

	a := s.findAdmission(m.Subject)
	if a == nil {
		return func() {}, nil
	}

	done, err = a.Admit(ctx, m, priorityOf(m))
	if errors.Is(err, outcome.ErrFull) {
		err = fmt.Errorf("%w: %s", outcome.ErrFull, describeFull(s.names.StreamOf(m.Subject)))
	}
	if err != nil {
		return nil, outcome.NotDelivered(err)
	}
	return done, nil
}

// describeFull names a full stream, and the command that enlarges it.
func describeFull(stream string) string {
	return stream + ": wait until it drains, or raise its limit with `catga streams set " + stream + "`"
}

// priorityOf returns StartedWork for a message whose handler has run before.
func priorityOf(m *nats.Msg) storage.Priority {
	for _, name := range [...]string{HeaderFailures, HeaderDeliveries, wire.HeaderJobWait} {
		if len(m.Header[name]) > 0 {
			return storage.StartedWork
		}
	}
	return storage.NewWork
}

// admitParts yields the parts of b that can be published without waiting for acks. It admits the events of each part just
// before, because a batch can be larger than the space for it. An event that is refused gets its error, and a part of its own.
func (s *Store) admitParts(ctx context.Context, b batch) iter.Seq[batch] {
	return func(yield func(batch) bool) {
		for begin, end := range write.SplitBatch(b.ms) {
			for begin < end {
				n, done := s.admitEvents(ctx, batch{b.ms[begin:end], b.errs[begin:end]})
				wantsMore := yield(batch{b.ms[begin : begin+n], b.errs[begin : begin+n]})
				done()
				if !wantsMore {
					return
				}
				begin += n
			}
		}
	}
}

// admitEvents waits for space for the first message of b, and returns how many messages can go with it.
func (s *Store) admitEvents(ctx context.Context, b batch) (n int, done func()) {
	var admitted []func()
	done = func() {
		for _, release := range admitted {
			release()
		}
	}

	for i, m := range b.ms {
		if *b.errs[i] != nil || !s.isEvent(m) {
			continue
		}

		release, ok := s.Events.TryAdmit(m, publisherOf(ctx, m))
		if !ok && i > 0 {
			return i, done
		}
		if !ok {
			if release, *b.errs[i] = s.Admit(ctx, m); *b.errs[i] != nil {
				return 1, done
			}
		}
		admitted = append(admitted, release)
	}
	return len(b.ms), done
}
