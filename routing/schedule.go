package routing

import (
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/cron"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/store"
)

// Schedule describes a cron schedule: on every tick, Message is sent once in the whole cluster.
type Schedule struct {
	Name       string // unique in the cluster
	Spec       string // cron expression or descriptor, such as "30 3 * * mon-fri", "@daily" or "@every 5m"
	Zone       string // time zone of Spec; empty means UTC
	Message    Raw    // message that is sent on every tick
	SkipIfBusy bool   // sets Msg.Skippable, with which package cluster skips overlapping ticks

	Last time.Time // latest recorded run, scheduled or triggered, or zero; ignored by SetSchedule
	Next time.Time // next tick; ignored by SetSchedule
}

// SetSchedule creates a schedule or replaces the one with the same name. Setting an identical schedule has no effect.
func (r *Router) SetSchedule(ctx context.Context, s Schedule) (err error) {
	defer func() { err = opError("schedule", err) }()
	parts, err := r.openComponents()
	if err == nil {
		err = outcome.Invalid(wire.CheckSchedule(s.Name))
	}
	if err != nil {
		return err
	}
	spec, zone, err := cron.Parse(s.Spec, s.Zone)
	if err != nil {
		return fmt.Errorf("%w %s: %w", outcome.ErrSchedule, s.Name, err)
	}
	header, err := r.buildHeader(s.Message, nil, nil)
	if err != nil {
		return err
	}
	if _, err := r.destinations(ctx, parts.store, target{}, s.Message.Name); err != nil {
		return err // No node would handle the ticks.
	}
	return parts.store.SetSchedule(ctx, store.Schedule{
		Name: s.Name, Spec: spec, Zone: zone, Kind: s.Message.Name,
		Header: header, Data: s.Message.Data, Skip: s.SkipIfBusy,
	})
}

// Schedules returns all schedules, sorted by name.
func (r *Router) Schedules(ctx context.Context) ([]Schedule, error) {
	parts, err := r.openComponents()
	if err != nil {
		return nil, opError("list schedules", err)
	}
	stored, err := parts.store.Schedules(ctx)
	all := make([]Schedule, len(stored))
	for i, s := range stored {
		all[i] = Schedule{
			Name: s.Name, Spec: s.Spec, Zone: s.Zone, Message: newRaw(s.Kind, s.Header, s.Data), SkipIfBusy: s.Skip,
			Last: s.Last, Next: s.Next,
		}
	}
	return all, opError("list schedules", err)
}

// TriggerSchedule sends the message of a schedule once, without changing its ticks. The error wraps [ErrNoSchedule] if
// no schedule has that name.
func (r *Router) TriggerSchedule(ctx context.Context, name string) error {
	parts, err := r.openComponents()
	if err != nil {
		return opError("trigger schedule", err)
	}
	if err := wire.CheckSchedule(name); err != nil {
		return opError("trigger schedule", fmt.Errorf("%w: %w", outcome.ErrNoSchedule, err))
	}
	return opError("trigger schedule", parts.store.TriggerSchedule(ctx, name))
}

// RemoveSchedule deletes a schedule. The error wraps [ErrNoSchedule] if no schedule has that name.
func (r *Router) RemoveSchedule(ctx context.Context, name string) error {
	parts, err := r.openComponents()
	if err != nil {
		return opError("unschedule", err)
	}
	if err := wire.CheckSchedule(name); err != nil { // In a subject, a name such as "*" would match every schedule.
		return opError("unschedule", fmt.Errorf("%w: %w", outcome.ErrNoSchedule, err))
	}
	err = parts.store.RemoveSchedule(ctx, name)
	return opError("unschedule", err)
}
