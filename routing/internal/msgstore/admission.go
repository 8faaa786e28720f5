package msgstore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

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
