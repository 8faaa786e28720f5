package clustertest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/wire"
)

// dueMessage is a delayed message or schedule, with the simulated time at which the server would deliver it.
type dueMessage struct {
	read.Message
	at       time.Time
	nextTick string      // time of the following tick; empty unless it is a schedule
	retry    *eventRetry // set instead of Message for the retry of an event
}

func (d *dueMessage) isSchedule() bool { return d.nextTick != "" }

// planTick sets the times of a schedule to its first two ticks after a time.
func (d *dueMessage) planTick(after time.Time) (err error) {
	spec, zone := d.Header.Get(wire.HeaderSchedule), d.Header.Get(wire.HeaderScheduleZone)
	stored := d.Time.Truncate(time.Second) // The server rounds, which could put a tick just beyond the period.
	if d.at, err = cron.Next(spec, zone, stored, after); err != nil {
		return err
	}

	again, _ := cron.Next(spec, zone, stored, d.at)
	d.nextTick = again.Format(time.RFC3339Nano)
	return nil
}

// compareDue orders messages by their time. Those that coincide are in the order in which they were stored, timers last.
func compareDue(a, b *dueMessage) int {
	if order := a.at.Compare(b.at); order != 0 {
		return order
	}
	return cmp.Or(strings.Compare(names.StreamOf(a.Subject), names.StreamOf(b.Subject)), cmp.Compare(a.Seq, b.Seq))
}

// agenda holds the delayed messages, timers and schedules that Advance has read, earliest first, so that it reads each of
// them once. An entry may have left its stream since.
type agenda []*dueMessage

func (a *agenda) add(d *dueMessage) {
	i, _ := slices.BinarySearchFunc(*a, d, compareDue)
	*a = slices.Insert(*a, i, d)
}

// repeatFirst moves the first entry, which is a schedule, to its next tick.
func (a *agenda) repeatFirst() error {
	first := (*a)[0]
	*a = (*a)[1:]
	err := first.planTick(first.at)
	a.add(first)
	return err
}

// planTicks moves each schedule to its first tick after now. The server itself has fired those that real time has passed.
func (a *agenda) planTicks(now time.Time) error {
	for _, d := range *a {
		if !d.isSchedule() {
			continue
		}
		if err := d.planTick(now); err != nil {
			return err
		}
	}
	slices.SortFunc(*a, compareDue)
	return nil
}
