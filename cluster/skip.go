package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing"
)

// A run of a schedule with SkipIfBusy has a lock, and at its end it stores a note with its ID. A time is skipped if another
// one has the lock, or has ended after this one was due. Both are times of the NATS server. So a crash leaves nothing to
// clean up: the lock ends with its node, and without a note, one more time runs.

// skipWait is how long a time waits for the lock. Those that are skipped have it for a moment, too.
const skipWait = 500 * time.Millisecond

// SkipIfBusy skips each time of a schedule that comes while an earlier one still waits or runs, on any node. So its runs
// neither overlap nor pile up, and after an hour without workers, one of them runs.
//
// A run that has failed does not hold up later times. Its retries are not skipped: they wait for their turn.
func SkipIfBusy() ScheduleOption {
	return scheduleOption(func(s *routing.Schedule) { s.SkipIfBusy = true })
}

// unlessBusy calls run for m, which is a time of a schedule with SkipIfBusy, or skips it.
func (n *Node) unlessBusy(ctx context.Context, m *routing.Msg, run func() error) error {
	skipped := true
	locked := func(context.Context, Term) error { // a run outlasts its term, as each handler outlasts an outage of NATS
		if late, err := n.overtaken(ctx, m); late || err != nil {
			return err
		}
		skipped = false
		defer n.noteEnd(ctx, m)
		return run()
	}
	for {
		err := n.Lock(ctx, wire.ScheduleLock(m.Skippable), locked, WaitAtMost(skipWait))
		switch {
		case !skipped || err != nil && (ctx.Err() != nil || streams.Final(err)):
			return err
		case err == nil || errors.Is(err, ErrLocked) && m.Attempt == 1:
			n.cfg.Log.Info("a time of a schedule is skipped, because an earlier one had not ended",
				"cluster", n.cfg.Cluster, "node", n.id, "schedule", m.Skippable, "due", m.Sent)
			return nil
		}
		select { // a retry waits for its turn, and a time for NATS: as a failure, it would no longer be skipped
		case <-n.leaving:
			return ErrLeaving
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(skipWait / 10):
		}
	}
}

// overtaken returns whether another time has ended since m was due. A retry never is.
func (n *Node) overtaken(ctx context.Context, m *routing.Msg) (late bool, err error) {
	if m.Attempt > 1 {
		return false, nil
	}
	stream, subject := n.noteOf(m.Skippable)
	err = streams.Patiently(ctx, func(ctx context.Context) error {
		note, ok, err := streams.Get(ctx, n.nc, stream, streams.Query{LastBySubj: subject})
		late = ok && string(note.Data) != m.ID && note.Time.After(m.Sent)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("read when the schedule %s has run: %w", m.Skippable, err)
	}
	return late, nil
}

// noteEnd stores that a run has ended, also if that is because ctx has.
func (n *Node) noteEnd(ctx context.Context, m *routing.Msg) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), streams.AnswerWait)
	defer cancel()
	_, subject := n.noteOf(m.Skippable)
	js, err := jetstream.New(n.nc)
	if err == nil {
		_, err = js.PublishMsg(ctx, &nats.Msg{Subject: subject, Data: []byte(m.ID), Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}})
	}
	if err != nil {
		n.cfg.Log.Warn("a time of a schedule that has waited may run, because the end of the last one is not stored",
			"cluster", n.cfg.Cluster, "node", n.id, "schedule", m.Skippable, "err", err)
	}
}

// removeNote removes the note of a schedule that has ended. One that stays does no harm.
func (n *Node) removeNote(ctx context.Context, schedule string) {
	ctx, cancel := context.WithTimeout(ctx, streams.AnswerWait)
	defer cancel()
	stream, subject := n.noteOf(schedule)
	_, _ = streams.Purge(ctx, n.nc, stream, subject, 0)
}

// noteOf returns where the note of a schedule is stored.
func (n *Node) noteOf(schedule string) (stream, subject string) {
	names := wire.Cluster(n.cfg.Cluster)
	return names.Stream(wire.Later), names.LastTickSubject(schedule)
}
