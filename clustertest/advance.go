package clustertest

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/cron"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// Advance does what is due within d, in the order of the times: delayed messages, retries and schedules, also those that
// these cause. It lets the cluster settle after each one. That takes milliseconds, because no time passes: time.Now stays
// as it is, and a handler finds in Msg.Sent when its message was due.
//
// Messages with a key wait for their retries in real time.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	now := time.Now().Add(c.ahead) // it stands still while the cluster works
	ran := map[uint64]time.Time{}  // when each schedule was due last, by sequence: several can have the same time
	for end := now.Add(d); ; {
		c.wait(c.busy)
		c.ahead = time.Until(now)
		next, err := c.next(c.t.Context(), ran, now, end)
		if err != nil {
			c.t.Fatal("clustertest:", err)
		}
		if next == nil {
			c.ahead = time.Until(end)
			return
		}
		if next.at.After(now) {
			now = next.at
			c.ahead = time.Until(now)
		}
		if err := c.deliver(next); err != nil {
			c.t.Fatal("clustertest:", err)
		}
		ran[next.Seq] = next.at
	}
}

// due is a message of LATER and the time when the server would deliver it.
type due struct {
	streams.Message
	at    time.Time
	again string // when it is due the next time, if it is a schedule
}

// next returns the first message that is due until end, or nil.
func (c *Cluster) next(ctx context.Context, ran map[uint64]time.Time, now, end time.Time) (first *due, err error) {
	for m, err := range streams.All(ctx, c.nc, names.Stream(wire.Later), streams.Query{Seq: 1, NextBySubj: names.Subject(wire.Delayed, ">")}) {
		if err != nil {
			return nil, err
		}
		d := &due{Message: m}
		spec := m.Header.Get(wire.HeaderSchedule)
		if spec == "" {
			continue // when a schedule has run
		}
		if at, ok := strings.CutPrefix(spec, wire.ScheduleAtPrefix); ok {
			if _, known := c.since[m.Seq]; !known {
				c.since[m.Seq] = c.ahead
			}
			d.at, _ = time.Parse(time.RFC3339, at)
			d.at = d.at.Add(c.since[m.Seq])
		} else {
			zone := m.Header.Get(wire.HeaderScheduleZone)
			if _, known := ran[m.Seq]; !known {
				ran[m.Seq] = now
			}
			if d.at, err = cron.Next(spec, zone, m.Time, ran[m.Seq]); err != nil {
				return nil, err
			}
			again, _ := cron.Next(spec, zone, m.Time, d.at)
			d.again = again.Format(time.RFC3339Nano)
		}
		if !d.at.After(end) && (first == nil || d.at.Before(first.at)) {
			first = d
		}
	}
	return first, nil
}

// deliver stores a message where the server would, or the node that gets it from there. If the server does it at this
// moment, too, one of them is dropped, because both have the same ID.
func (c *Cluster) deliver(d *due) error {
	out := &nats.Msg{Subject: d.Header.Get(wire.HeaderScheduleTarget), Header: nats.Header{}, Data: d.Data}
	for header, values := range d.Header {
		if !wire.IsNATSHeader(header) {
			out.Header[header] = values
		}
	}
	if out.Header.Get(wire.HeaderSent) == "" {
		out.Header.Set(wire.HeaderSent, strconv.FormatInt(d.at.UnixMilli(), 10))
	}
	if d.again == "" {
		out.Header.Set(wire.HeaderScheduler, d.Subject)
		out.Header.Set(wire.HeaderScheduleNext, "purge") // removes d
	} else {
		out.Subject = names.Absolute(names.Destination(out.Subject))
		out.Header.Set(wire.HeaderMsgID, d.Subject+"-"+out.Header.Get(wire.HeaderDelay)+d.again)
		schedule := strings.TrimPrefix(d.Subject, names.ScheduleSubject(""))
		out.Header.Set(wire.HeaderID, wire.TickID(schedule, out.Header.Get(wire.HeaderDelay), d.again))
	}
	_, err := c.js.PublishMsg(c.t.Context(), out)
	return err
}
