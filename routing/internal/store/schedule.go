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

// A schedule is a message in LATER with a Nats-Schedule header. The NATS server is the timekeeper: at each tick, it
// stores a copy of the message under due.<destination>, and a node forwards that copy to the work queue.

// Schedule is a message that is sent at every tick of a cron expression or an interval.
type Schedule struct {
	Name string
	Spec string // as normalized by package cron
	Zone string // the time zone of Spec; empty means UTC
	Kind string
	Skip bool // whether a tick is skipped while an earlier one is waiting or running
	// Header and Data are the content of the message.
	Header nats.Header
	Data   []byte
}

// SetSchedule creates a schedule or replaces the one with the same name. An identical schedule is left untouched,
// because storing it again would restart an @every interval. The error wraps outcome.ErrSchedule if the server rejects
// the expression or the time zone.
func (s *Store) SetSchedule(ctx context.Context, c Schedule) error {
	m := &nats.Msg{Subject: s.names.ScheduleSubject(c.Name), Header: nats.Header{}, Data: c.Data}
	maps.Copy(m.Header, c.Header)
	m.Header[wire.HeaderFrom] = []string{s.Node}
	m.Header[wire.HeaderSchedule] = []string{c.Spec}
	// The spec becomes part of each tick's deduplication ID, because an old and a new spec may share a tick.
	m.Header[wire.HeaderDelay] = []string{c.Spec}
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
		if _, err := s.reserveLaterSpace(ctx, len(m.Data)); err != nil {
			return err
		}
		_, err = s.publishOnce(ctx, m)
		switch {
		case streams.Code(err) == jetstream.JSErrCodeSchedulePatternInvalid:
			return fmt.Errorf("%w %s: no date matches %q (%w)", outcome.ErrSchedule, c.Name, c.Spec, err)
		case streams.Code(err) == streams.CodeZone:
			return fmt.Errorf("%w %s: the NATS server does not know the time zone %q: "+
				"use an IANA name such as Europe/Berlin, and make sure that tzdata is installed on the server (%w)",
				outcome.ErrSchedule, c.Name, c.Zone, err)
		}
		return err
	})
}

// sameSchedule reports whether the stored schedule old equals m. The sender is ignored, because every node may declare
// the same schedule.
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
					Name: strings.TrimPrefix(subject, s.names.ScheduleSubject("")),
					Spec: m.Header.Get(wire.HeaderSchedule), Zone: m.Header.Get(wire.HeaderScheduleZone),
					Kind: kind, Header: m.Header, Data: m.Data, Skip: m.Header.Get(wire.HeaderSkip) != "",
				})
			}
		}
		return nil
	})
	slices.SortFunc(all, func(a, b Schedule) int { return strings.Compare(a.Name, b.Name) })
	return all, err
}

// RemoveSchedule removes a schedule. It returns outcome.ErrNoSchedule if there is none with that name.
func (s *Store) RemoveSchedule(ctx context.Context, name string) error {
	return s.purgeScheduled(ctx, s.names.ScheduleSubject(name), outcome.ErrNoSchedule)
}
