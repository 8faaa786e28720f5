package store

import (
	"context"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// admission is the admission control for the subjects with a prefix.
type admission struct {
	prefix string
	*streams.Admission
}

// newAdmissions returns the admission control of the streams that retries return to, or that hold checkpoints.
func (s *Store) newAdmissions() []admission {
	lanes := streams.NewAdmission(s.JS, s.names.Stream(wire.Lanes))
	return []admission{
		{s.names.Subject(wire.WorkQueue, ""), streams.NewAdmission(s.JS, s.names.Stream(wire.Work))},
		{s.names.Subject(wire.Mailbox, ""), streams.NewAdmission(s.JS, s.names.Stream(wire.Mail))},
		{s.names.Subject(wire.Keyed, ""), streams.NewAdmission(s.JS, s.names.Stream(wire.Keys))},
		{s.names.Subject(wire.LaneQueue, ""), lanes},
		{s.names.Subject(wire.LaneState, ""), lanes},
	}
}

// Admit refuses m if it would take the space that accepted work needs. The error wraps
// outcome.ErrNotDelivered. Otherwise the caller must call done when its write has ended.
func (s *Store) Admit(ctx context.Context, m *nats.Msg) (done func(), err error) {
	for _, a := range s.admissions {
		if strings.HasPrefix(m.Subject, a.prefix) {
			if done, err = a.Admit(ctx, m, priorityOf(m)); err != nil {
				return nil, outcome.NotDelivered(err)
			}
			return done, nil
		}
	}
	return func() {}, nil
}

// priorityOf returns StartedWork for a message whose handler has run before.
func priorityOf(m *nats.Msg) streams.Priority {
	for _, name := range [...]string{HeaderFailures, HeaderDeliveries, wire.HeaderJobWait} {
		if len(m.Header[name]) > 0 {
			return streams.StartedWork
		}
	}
	return streams.NewWork
}
