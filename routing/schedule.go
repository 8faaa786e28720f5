package routing

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/internal/cron"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/store"
)

// Schedule is a message that is sent again and again, once in the whole cluster each time.
type Schedule struct {
	Name       string
	Spec       string // when, such as "30 3 * * mon-fri", "@daily" or "@every 5m"
	Zone       string // of the spec; empty: UTC
	Message    Raw
	SkipIfBusy bool // its messages are Skippable
}

// SetSchedule creates a schedule, or replaces the one with its name. If that is equal, nothing happens.
func (r *Router) SetSchedule(ctx context.Context, s Schedule) (err error) {
	defer func() { err = failed("schedule", err) }()
	parts, err := r.ready()
	if err == nil {
		err = wire.CheckSchedule(s.Name)
	}
	if err != nil {
		return err
	}
	spec, zone, err := cron.Parse(s.Spec, s.Zone)
	if err != nil {
		return fmt.Errorf("%w %s: %w", outcome.ErrSchedule, s.Name, err)
	}
	header, err := r.header(s.Message, nil, nil)
	if err != nil {
		return err
	}
	if _, err := r.homes(ctx, parts.store, target{}, s.Message.Name); err != nil {
		return err // nobody would handle it
	}
	return parts.store.SetSchedule(ctx, store.Schedule{
		Name: s.Name, Spec: spec, Zone: zone, Kind: s.Message.Name, Header: header, Data: s.Message.Data, Skip: s.SkipIfBusy,
	})
}

// Schedules returns all schedules, sorted by name.
func (r *Router) Schedules(ctx context.Context) ([]Schedule, error) {
	parts, err := r.ready()
	if err != nil {
		return nil, failed("list schedules", err)
	}
	stored, err := parts.store.Schedules(ctx)
	all := make([]Schedule, len(stored))
	for i, s := range stored {
		all[i] = Schedule{Name: s.Name, Spec: s.Spec, Zone: s.Zone, Message: raw(s.Kind, s.Header, s.Data), SkipIfBusy: s.Skip}
	}
	return all, failed("list schedules", err)
}

// RemoveSchedule removes a schedule. The error may wrap ErrNoSchedule.
func (r *Router) RemoveSchedule(ctx context.Context, name string) error {
	parts, err := r.ready()
	if err == nil {
		err = parts.store.RemoveSchedule(ctx, name)
	}
	return failed("unschedule", err)
}
