package store

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// The server keeps the time of schedules: each time, it stores a copy of the message as one that is due.

// Schedule is a message that is sent again and again.
type Schedule struct {
	Name string
	Spec string // as package cron returns it
	Zone string // of the spec; empty: UTC
	Kind string
	Skip bool // times, while an earlier one waits or runs
	// Header and Data are those of the message.
	Header nats.Header
	Data   []byte
}

// SetSchedule creates a schedule, or replaces the one with its name. If that is equal, nothing happens:
// an interval would begin anew. The error may wrap outcome.ErrSchedule.
func (s *Store) SetSchedule(ctx context.Context, c Schedule) error {
	m := &nats.Msg{Subject: s.names.ScheduleSubject(c.Name), Header: nats.Header{}, Data: c.Data}
	maps.Copy(m.Header, c.Header)
	m.Header[wire.HeaderFrom] = []string{s.Node}
	m.Header[wire.HeaderSchedule] = []string{c.Spec}
	m.Header[wire.HeaderDelay] = []string{c.Spec} // a new spec may have a time in common with the old one
	m.Header[wire.HeaderScheduleTarget] = []string{s.names.Subject(wire.Due, Any.Destination(c.Kind))}
	if c.Zone != "" {
		m.Header[wire.HeaderScheduleZone] = []string{c.Zone}
	}
	if c.Skip {
		m.Header[wire.HeaderSkip] = []string{c.Name}
	}
	return streams.Patiently(ctx, func(ctx context.Context) error {
		old, ok, err := streams.Get(ctx, s.NC, s.Stream(Later), streams.Query{LastBySubj: m.Subject})
		if err != nil || ok && sameSchedule(old, m) {
			return err
		}
		if _, err := s.admit(ctx, len(m.Data)); err != nil {
			return err
		}
		_, err = s.publish(ctx, m)
		switch {
		case streams.Code(err) == jetstream.JSErrCodeSchedulePatternInvalid:
			return fmt.Errorf("%w %s: no day fits %q (%w)", outcome.ErrSchedule, c.Name, c.Spec, err)
		case streams.Code(err) == streams.CodeZone:
			return fmt.Errorf("%w %s: the NATS server does not know the time zone %q: use a name such as Europe/Berlin, and install tzdata there if it knows none (%w)", outcome.ErrSchedule, c.Name, c.Zone, err)
		}
		return err
	})
}

// sameSchedule returns whether a schedule is stored already. Each node declares it under its own name.
func sameSchedule(old streams.Message, m *nats.Msg) bool {
	for name, values := range m.Header {
		if name != wire.HeaderFrom && !slices.Equal(old.Header[name], values) {
			return false
		}
	}
	for name := range old.Header {
		if m.Header[name] == nil && (name == wire.HeaderScheduleZone || !wire.IsNATSHeader(name)) {
			return false
		}
	}
	return bytes.Equal(old.Data, m.Data)
}

// Schedules returns all schedules, sorted by name.
func (s *Store) Schedules(ctx context.Context) (all []Schedule, err error) {
	err = streams.Patiently(ctx, func(ctx context.Context) error {
		all = nil
		i, err := streams.Info(ctx, s.JS, s.Stream(Later), s.names.ScheduleSubject("*"))
		if err != nil {
			return err
		}
		for subject := range i.State.Subjects {
			m, ok, err := streams.Get(ctx, s.NC, s.Stream(Later), streams.Query{LastBySubj: subject})
			if err != nil {
				return err
			}
			if ok {
				_, kind := wire.ParseDestination(s.names.Destination(m.Header.Get(wire.HeaderScheduleTarget)))
				all = append(all, Schedule{
					Name: strings.TrimPrefix(subject, s.names.ScheduleSubject("")), Spec: m.Header.Get(wire.HeaderSchedule), Zone: m.Header.Get(wire.HeaderScheduleZone),
					Kind: kind, Header: m.Header, Data: m.Data, Skip: m.Header.Get(wire.HeaderSkip) != "",
				})
			}
		}
		return nil
	})
	slices.SortFunc(all, func(a, b Schedule) int { return strings.Compare(a.Name, b.Name) })
	return all, err
}

// RemoveSchedule removes a schedule. Its error may be outcome.ErrNoSchedule.
func (s *Store) RemoveSchedule(ctx context.Context, name string) error {
	return s.unschedule(ctx, s.names.ScheduleSubject(name), outcome.ErrNoSchedule)
}
