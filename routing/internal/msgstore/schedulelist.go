package msgstore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/wire"
)

// A cluster can have a schedule for each tenant, so nothing in this file makes a round trip per schedule.

// tickGrace is how long a tick may be overdue before its schedule counts as stopped.
const tickGrace = 45 * time.Second

// Schedules returns all schedules, sorted by name.
func (s *Store) Schedules(ctx context.Context) ([]Schedule, error) {
	var info *jetstream.StreamInfo
	err := natsio.Retry(ctx, s.NC, func(ctx context.Context) (err error) {
		info, err = read.Info(ctx, s.JS, s.Stream(Later), s.names.ScheduleSubject(">"))
		return err
	}, natsio.LargeReply())
	if err != nil {
		return nil, err
	}

	var tokens, subjects []string
	for subject := range info.State.Subjects {
		token, _, isRecord := strings.Cut(s.scheduleToken(subject), ".")
		if !isRecord {
			tokens = append(tokens, token)
		}
		if info.State.Subjects[s.names.ScheduleSubject(token)] > 0 { // Some records outlive their schedule.
			subjects = append(subjects, subject)
		}
	}
	slices.Sort(subjects)
	stored, err := read.Current(ctx, s.NC, s.Stream(Later), subjects)
	if err != nil {
		return nil, err
	}

	var all []Schedule
	for _, token := range tokens {
		if m, exists := stored[s.names.ScheduleSubject(token)]; exists {
			all = append(all, s.decodeSchedule(m, stored, info.TimeStamp))
		}
	}
	slices.SortFunc(all, func(a, b Schedule) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// decodeSchedule combines the message of a schedule with its records, which it looks up by subject.
func (s *Store) decodeSchedule(m read.Message, records map[string]read.Message, now time.Time) Schedule {
	token := s.scheduleToken(m.Subject)
	tick := records[s.names.ScheduleRecordSubject(token, wire.NextTickRecord)]
	trigger := records[s.names.ScheduleRecordSubject(token, wire.TriggerRecord)]
	to, kind := wire.ParseDestination(s.names.Destination(m.Header.Get(wire.HeaderScheduleTarget)))
	return Schedule{
		Name:     wire.Unescape(token),
		Spec:     m.Header.Get(wire.HeaderSchedule),
		Zone:     m.Header.Get(wire.HeaderScheduleZone),
		Kind:     kind,
		To:       to,
		Skip:     m.Header.Get(wire.HeaderSkip) != "",
		Header:   m.StoredHeader(),
		Data:     m.Data,
		Last:     laterOf(lastRunOf(tick), trigger.Time),
		Next:     findNextTick(m, tick, now),
		Finished: records[s.names.LastTickSubject(token)].Time,
		Paused:   isPaused(m.Header),
		Stored:   m.Time,
	}
}

// findNextTick returns the next tick of a schedule, given its wire.NextTickRecord, or zero if it is paused.
func findNextTick(schedule, record read.Message, now time.Time) time.Time {
	if isPaused(schedule.Header) {
		return time.Time{}
	}
	if at, oneShot := cron.At(schedule.Header.Get(wire.HeaderSchedule)); oneShot {
		return at
	}

	watched := watchSchedule(schedule)
	watched.applyRecord(record)
	if watched.next.After(now) {
		return watched.next.UTC()
	}
	return watched.tickAfter(now).UTC()
}

// StoppedSchedules returns when the next tick of a schedule was due, if that was more than tickGrace ago. The record of its
// latest tick names that time. A record without a schedule says nothing, because a late tick stores it after RemoveSchedule.
func (s *Store) StoppedSchedules(ctx context.Context) (map[string]time.Time, error) {
	horizon := s.Clock.Now().Add(-tickGrace)
	suspects, err := s.findOverdueRecords(ctx, horizon)
	if err != nil {
		return nil, err
	}

	// The records are read again, because a lagging replica may have supplied some that a later tick has replaced.
	var subjects []string
	for _, token := range suspects {
		subjects = append(subjects, s.names.ScheduleSubject(token), s.names.ScheduleRecordSubject(token, wire.NextTickRecord))
	}
	stored, err := read.Current(ctx, s.NC, s.Stream(Later), subjects)
	if err != nil {
		return nil, err
	}

	stopped := map[string]time.Time{}
	for _, token := range suspects {
		schedule, exists := stored[s.names.ScheduleSubject(token)]
		if !exists || isPaused(schedule.Header) {
			continue
		}
		watched := watchSchedule(schedule)
		watched.applyRecord(stored[s.names.ScheduleRecordSubject(token, wire.NextTickRecord)])
		if !watched.next.IsZero() && !watched.next.After(horizon) {
			stopped[wire.Unescape(token)] = watched.next
		}
	}
	return stopped, nil
}

// findOverdueRecords returns the tokens of the schedules whose wire.NextTickRecord names a time up to horizon.
func (s *Store) findOverdueRecords(ctx context.Context, horizon time.Time) ([]string, error) {
	var tokens []string
	for record, err := range read.Scan(ctx, s.NC, s.Stream(Later), s.names.ScheduleRecordSubject("*", wire.NextTickRecord)) {
		if err != nil {
			return nil, err
		}
		if record.Time.After(horizon) {
			break // A record names a future time. Frequent ticks would also keep the scan from ever ending.
		}
		if _, due, ok := parseTickRecord(record); ok && !due.After(horizon) {
			token, _, _ := strings.Cut(s.scheduleToken(record.Subject), ".")
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)
	return slices.Compact(tokens), nil
}

// PausedSchedules returns the sorted names of the paused schedules. It reads only those that have ever been paused.
func (s *Store) PausedSchedules(ctx context.Context) ([]string, error) {
	var subjects []string
	for record, err := range read.Scan(ctx, s.NC, s.Stream(Later), s.names.ScheduleRecordSubject("*", wire.PauseRecord)) {
		if err != nil {
			return nil, err
		}
		token, _, _ := strings.Cut(s.scheduleToken(record.Subject), ".")
		subjects = append(subjects, s.names.ScheduleSubject(token))
	}
	slices.Sort(subjects)
	stored, err := read.Current(ctx, s.NC, s.Stream(Later), slices.Compact(subjects))
	if err != nil {
		return nil, err
	}

	var names []string
	for subject, schedule := range stored {
		if isPaused(schedule.Header) {
			names = append(names, s.scheduleName(subject))
		}
	}
	slices.Sort(names)
	return names, nil
}
