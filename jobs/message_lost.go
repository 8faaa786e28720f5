package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/reconcile"
	"github.com/catga/catga-go/internal/job/timers"
	"github.com/catga/catga-go/internal/risk"
)

const (
	// maxForeignHeads is how many messages of other lanes are read in search of the head of a lane.
	maxForeignHeads = 100
	// sendMargin is how long after its record a message may have been stored.
	sendMargin = 10 * time.Second
)

// queueView implements [reconcile.Queues]. It reads the head of each queue only once.
type queueView struct {
	*store
	heads map[queueName]queueHead
}

func (s *store) newQueueView() reconcile.Queues { return &queueView{s, map[queueName]queueHead{}} }

// queueName identifies the messages of a queue that are in one state.
type queueName struct {
	kind, key, lane, node string
	state                 cluster.QueuedState
}

// queueHead describes the oldest of those messages.
type queueHead struct {
	exists bool
	sent   time.Time // zero if it is unknown
}

// MayHaveMessage reports whether an overdue job has a timer, or may have a message in a queue. Queues are FIFO, so an
// older message at the head of its queue explains the delay without a search.
func (v *queueView) MayHaveMessage(ctx context.Context, j *record) (bool, error) {
	if timer := j.Notes.Wait.Timer; timer != "" && (j.WaitsFor != "" || j.Woken) {
		if pending, err := timers.IsPending(ctx, v.node.Conn(), v.names(), timer); pending || err != nil {
			return pending, err
		}
	}
	queuedAt := j.Changed
	if j.Due.After(queuedAt) {
		queuedAt = j.Due
	}
	head, err := v.readHead(ctx, j, cluster.QueuedReady)
	// The record does not say when the backoff of a retry policy ends.
	inBackoff := j.Error != "" && j.Attempt > 0
	if err != nil || head.exists && (inBackoff || head.sent.Before(queuedAt.Add(sendMargin))) {
		return head.exists, err
	}
	if j.Attempt > 0 {
		if head, err := v.readHead(ctx, j, cluster.QueuedRetrying); head.exists || err != nil {
			return head.exists, err
		}
	}
	_, found, err := v.findFirst(ctx, cluster.QueuedFilter{Kind: j.Kind, ID: j.ID, Key: j.Key})
	return found, err
}

// readHead returns the oldest message in the job's queue that is in a state.
func (v *queueView) readHead(ctx context.Context, j *record, state cluster.QueuedState) (head queueHead, err error) {
	f := queueOf(j)
	f.State = state
	f.Limit = maxForeignHeads
	name := queueName{f.Kind, f.Key, f.Lane, f.Node, state}
	if head, ok := v.heads[name]; ok {
		return head, nil
	}
	foreign := 0
	for m, err := range v.node.Queued().Find(ctx, f) {
		if err != nil {
			return head, err
		}
		if m.Key == f.Key && (m.Lane == f.Lane || j.Input.Route == nil) {
			head = queueHead{exists: true, sent: m.Sent}
			break
		}
		if m.Key == f.Key {
			foreign++
		}
	}
	head.exists = head.exists || foreign == maxForeignHeads
	v.heads[name] = head
	return head, nil
}

// ReplaceMessage sends another message for a job that has none, or fails the job if that is impossible.
func (v *queueView) ReplaceMessage(ctx context.Context, j *record) error {
	if err := v.records.Confirm(ctx, j); err != nil {
		return err
	}
	if err := v.records.LoadInput(ctx, j); err != nil {
		return err
	}
	var e jobrecord.Event = jobrecord.Lose{}
	// An earlier release may have made the message a dead letter, or failed to replay it, without saying so.
	switch l, err := v.searchDeadLetters(ctx, j, fromMillis(j.Created), time.Time{}); {
	case err != nil:
		return err
	case l.Seq != 0:
		e = jobrecord.DeadLetter{ID: j.ID, Kind: j.Kind, Error: l.Reason}
	}
	next, err := jobrecord.Apply(j, e, v.now())
	if err == nil && next.IsActive() {
		err = v.router.SendPrepared(ctx, j.SpareMessage(j.Input, v.now()))
	}
	if err != nil && !errors.Is(err, cluster.ErrDuplicate) {
		return err
	}
	if next.IsActive() {
		v.node.Config().Log.Warn("a job had lost its message, and has got a new one", "id", j.ID, "kind", j.Kind)
	}
	c, err := v.records.TryUpdate(ctx, *j, e)
	if err == nil && c.After.Lost {
		v.node.Config().Log.Warn("a job has lost its message, and has failed", "id", j.ID, "kind", j.Kind, "reason", c.After.Error, risk.Attr())
	}
	return err
}
