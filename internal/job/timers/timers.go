// Package timers ends the wait of a suspended job early. The timer of such a job is its own message, scheduled in the
// stream [wire.Waits]. Package routing stores timers and forwards them when they are due.
package timers

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

var errChanged = errors.New("the timer has changed since it was read")

// Fire makes the named timer due now, if it exists. It retries while NATS is unavailable.
func Fire(ctx context.Context, nc *nats.Conn, c wire.Cluster, name string) error {
	js, _ := jetstream.New(nc) // This fails only for an invalid option.
	subject := c.Subject(wire.Timer, name)
	return natsio.Retry(ctx, nc, func(ctx context.Context) error {
		m, ok, err := read.Get(ctx, nc, c.Stream(wire.Waits), read.Query{LastBySubj: subject})
		switch {
		case natsio.Code(err) == jetstream.JSErrCodeStreamNotFound:
			return nil // No job has stored a timer yet.
		case err != nil:
			return err
		case ok:
			err = FireMessage(ctx, js, m)
		default:
			err = confirmMissing(ctx, js, c, subject)
		}
		if natsio.IsRevisionConflict(err) {
			return errChanged
		}
		return err
	})
}

// confirmMissing returns a revision conflict if there is a timer on subject. A deposed leader answers reads for a few
// seconds, so only a write proves that there is none.
func confirmMissing(ctx context.Context, js jetstream.JetStream, c wire.Cluster, subject string) error {
	barrier := &nats.Msg{
		Subject: c.Subject(wire.Timer, wire.BarrierKey), Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}},
	}
	_, err := write.Publish(ctx, js, barrier, write.IfRevisionOf(0, subject))
	return err
}

// FireMessage does in one write what the server does when the timer m is due: it stores the message at the timer's
// target and removes the timer. If the server does the same, the two copies are deduplicated when they are forwarded.
//
// It returns a revision conflict if m is gone, because the job may have stored its next timer under the same name.
func FireMessage(ctx context.Context, js jetstream.JetStream, m read.Message) error {
	due := &nats.Msg{Subject: m.Header.Get(wire.HeaderScheduleTarget), Data: m.Data, Header: nats.Header{
		wire.HeaderScheduler: {m.Subject}, wire.HeaderScheduleNext: {wire.SchedulePurge},
	}}
	for name, values := range m.Header {
		if !wire.IsNATSHeader(name) {
			due.Header[name] = values
		}
	}
	due.Header[wire.HeaderTimerDue] = m.Header[wire.HeaderSchedule]
	_, err := write.Publish(ctx, js, due, write.IfRevisionOf(m.Seq, m.Subject))
	return err
}

// MayReuse reports whether the next timer of a job may have the name of the one that has woken it. due is from the
// [wire.HeaderTimerDue] of its message, or zero if the server has fired the timer.
//
// If a node has fired a timer that was due, the server may have collected it too. It then purges the name at some later time.
func MayReuse(ctx context.Context, nc *nats.Conn, c wire.Cluster, due time.Time) bool {
	if due.IsZero() {
		return true
	}
	now, err := clock.Ask(ctx, nc, c.Stream(wire.Waits))
	return err == nil && now.Before(due) // A new name is always safe.
}

// Remove deletes the named timer of a canceled job, if it exists. No later job uses that name.
func Remove(ctx context.Context, nc *nats.Conn, c wire.Cluster, name string) error {
	return natsio.Retry(ctx, nc, func(ctx context.Context) error {
		_, err := write.Purge(ctx, nc, c.Stream(wire.Waits), c.Subject(wire.Timer, name), 0)
		if natsio.Code(err) == jetstream.JSErrCodeStreamNotFound {
			return nil
		}
		return err
	})
}

// Exists reports whether the named timer is stored. It retries while NATS is unavailable.
func Exists(ctx context.Context, nc *nats.Conn, c wire.Cluster, name string) (exists bool, err error) {
	err = natsio.Retry(ctx, nc, func(ctx context.Context) (err error) {
		q := read.Query{LastBySubj: c.Subject(wire.Timer, name)}
		_, exists, err = read.Get(read.ProveAbsence(ctx), nc, c.Stream(wire.Waits), q)
		if natsio.Code(err) == jetstream.JSErrCodeStreamNotFound {
			return nil
		}
		return err
	})
	return exists, err
}

// IsPending reports whether the named timer exists, or may be among the due timers that have yet to be forwarded.
func IsPending(ctx context.Context, nc *nats.Conn, c wire.Cluster, name string) (bool, error) {
	_, exists, err := read.Get(ctx, nc, c.Stream(wire.Waits), read.Query{LastBySubj: c.Subject(wire.Timer, name)})
	if natsio.Code(err) == jetstream.JSErrCodeStreamNotFound {
		return false, nil
	}
	if exists || err != nil {
		return exists, err
	}
	js, _ := jetstream.New(nc) // This fails only for an invalid option.
	due, err := read.Consumer(ctx, js, c.Stream(wire.Waits), wire.DueConsumer)
	if err != nil {
		return false, err
	}
	return due.NumPending > 0 || due.NumAckPending > 0, nil
}
