package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/cron"
	"github.com/catga/catga-go/routing"
)

// Schedule is a message that is sent again and again, once in the whole cluster each time. It has a Name, a Spec that
// says when, as NATS reads it, the time Zone of the spec, which is empty for UTC, the Message, which is a Raw, and
// SkipIfBusy.
type Schedule = routing.Schedule

// ScheduleOption is an option of Schedule.
type ScheduleOption interface{ schedule(*routing.Schedule) }

type scheduleOption func(*routing.Schedule)

func (f scheduleOption) schedule(s *routing.Schedule) { f(s) }

// In is the time zone of a schedule. The default is UTC. It makes no difference to @every. The NATS server must know
// the zone: use one from time.LoadLocation, or a fixed offset of whole hours. With
// time.Local, the server may take the time zone of its own machine.
func In(zone *time.Location) ScheduleOption {
	return scheduleOption(func(s *routing.Schedule) { s.Zone = cron.Zone(zone, time.Now()) })
}

// Schedule sends m to a node that handles its kind each time that spec says, once in the whole cluster. The
// NATS server keeps the time, so it works whichever node is down. spec is one of
//
//	30 3 * * mon-fri      minute, hour, day of the month, month and weekday
//	15 30 3 * * mon-fri   the same with a second in front
//	@hourly               also @daily, @weekly, @monthly and @yearly
//	@every 5m             an interval of whole seconds
//
// Every node may declare the same schedule when it starts: that changes nothing. Another spec or message
// replaces the one with that name. Messages of a schedule are handled like all others, with retries and dead
// letters.
//
// A run that takes longer than the time to the next one does not hold that up. With ClusterLimit, the times wait
// for each other instead, and with SkipIfBusy, they are skipped.
//
// If a time comes while all NATS servers are down, the message is sent when they are back. If they have
// crashed, it may be missing. In spring, times in the hour that does not exist are skipped. In autumn, those
// in the hour that comes twice are sent twice.
//
// The error wraps ErrSchedule, ErrNoHandler or ErrFull.
func (n *Node) Schedule(ctx context.Context, name, spec string, m Message, opts ...ScheduleOption) error {
	raw, err := n.encode(m)
	if err != nil {
		return fmt.Errorf("cluster: schedule: %w", err)
	}
	s := routing.Schedule{Name: name, Spec: spec, Message: raw}
	for _, opt := range opts {
		if opt != nil {
			opt.schedule(&s)
		}
	}
	return failed(n.router.SetSchedule(ctx, s))
}

// Schedules returns the schedules of the cluster, sorted by name.
func (n *Node) Schedules(ctx context.Context) ([]Schedule, error) {
	all, err := n.router.Schedules(ctx)
	return all, failed(err)
}

// Unschedule removes a schedule. The error wraps ErrNoSchedule if there is none with that name.
func (n *Node) Unschedule(ctx context.Context, name string) error {
	err := n.router.RemoveSchedule(ctx, name)
	if err == nil {
		n.removeNote(ctx, name)
	}
	return failed(err)
}
