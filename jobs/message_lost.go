package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/job/timers"
	"github.com/catga/catga-go/internal/risk"
)

const (
	// A job that is overdue but has a message is examined again after an eighth of its age, within these limits.
	minRecheck, maxRecheck = 20 * time.Second, 10 * time.Minute
	// secondLookDelay is how long a job must seem to have no message. It exceeds touchDelay.
	secondLookDelay = 15 * time.Second
	// examineTimeout limits the requests for one job.
	examineTimeout = 30 * time.Second
	// maxRepeats is how many first messages a round repeats. In a backlog, nearly all of them are duplicates.
	maxRepeats = 256
	// maxForeignHeads is how many messages of other lanes are read in search of the head of a lane.
	maxForeignHeads = 100
	// sendMargin is how long after its record a message may have been stored.
	sendMargin = 10 * time.Second
)

// examiner repairs single jobs during one round of the reconciler.
type examiner struct {
	*reconciler
	clockOffset time.Duration // the server's clock minus the local one
	repeats     int
	heads       map[queueName]queueHead
}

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

// examine repairs a job if it needs that, and returns when to examine it again, or 0 for never.
func (x *examiner) examine(ctx context.Context, j *record) time.Duration {
	age := time.Since(j.Changed) + x.clockOffset
	if age < jobrecord.SettleTime {
		return jobrecord.SettleTime - age
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	wait, err := x.repair(ctx, j, age)
	if ignoreErrors(err, jobstore.ErrConflict) != nil {
		x.node.Config().Log.Debug("cannot reconcile a job", "id", j.ID, "kind", j.Kind, "err", err)
		return recheckDelay(age)
	}
	return wait
}

func recheckDelay(age time.Duration) time.Duration { return min(max(age/8, minRecheck), maxRecheck) }

func (x *examiner) repair(ctx context.Context, j *record, age time.Duration) (wait time.Duration, err error) {
	canSend := x.repeats < maxRepeats && j.CanRepeatFirstMessage(age, x.now())
	if canSend {
		x.repeats++
	}
	if j.IsActive() || age < jobrecord.FinalRetention { // By then, waiting jobs have polled an ended one.
		if err := x.repeatEffects(ctx, j, canSend); err != nil {
			return 0, err
		}
	}
	if !j.IsActive() {
		if x.kinds[j.Kind].discardInput {
			_, err = x.records.TryUpdate(ctx, *j, jobrecord.ForgetInput{})
		}
		return 0, err
	}
	if wait := j.TimeUntilOverdue(age, x.now()); wait > 0 {
		return wait, nil
	}
	has, err := x.mayHaveMessage(ctx, j)
	if has || err != nil {
		delete(x.suspects, j.Revision)
		return recheckDelay(age), err
	}
	// No search finds a message that has just been delivered. By the second look, its node has written the record.
	if _, ok := x.suspects[j.Revision]; !ok {
		x.suspects[j.Revision] = time.Now()
	}
	if wait := secondLookDelay - time.Since(x.suspects[j.Revision]); wait > 0 {
		return wait, nil
	}
	delete(x.suspects, j.Revision)
	return 0, x.replaceMessage(ctx, j)
}

// mayHaveMessage reports whether an overdue job has a timer, or may have a message in a queue. Queues are FIFO, so an
// older message at the head of its queue explains the delay without a search.
func (x *examiner) mayHaveMessage(ctx context.Context, j *record) (bool, error) {
	if timer := j.Notes.Wait.Timer; timer != "" && (j.WaitsFor != "" || j.Woken) {
		if pending, err := timers.IsPending(ctx, x.node.Conn(), x.names(), timer); pending || err != nil {
			return pending, err
		}
	}
	queuedAt := j.Changed
	if due := j.Due.Add(x.clockOffset); due.After(queuedAt) {
		queuedAt = due
	}
	head, err := x.readHead(ctx, j, cluster.QueuedReady)
	// The record does not say when the backoff of a retry policy ends.
	inBackoff := j.Error != "" && j.Attempt > 0
	if err != nil || head.exists && (inBackoff || head.sent.Before(queuedAt.Add(sendMargin))) {
		return head.exists, err
	}
	if j.Attempt > 0 {
		if head, err := x.readHead(ctx, j, cluster.QueuedRetrying); head.exists || err != nil {
			return head.exists, err
		}
	}
	_, found, err := x.findFirst(ctx, cluster.QueuedFilter{Kind: j.Kind, ID: j.ID, Key: j.Key})
	return found, err
}

// readHead returns the oldest message in the job's queue that is in a state.
func (x *examiner) readHead(ctx context.Context, j *record, state cluster.QueuedState) (head queueHead, err error) {
	f := queueOf(j)
	f.State = state
	f.Limit = maxForeignHeads
	name := queueName{f.Kind, f.Key, f.Lane, f.Node, state}
	if head, ok := x.heads[name]; ok {
		return head, nil
	}
	foreign := 0
	for m, err := range x.node.Queued().Find(ctx, f) {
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
	x.heads[name] = head
	return head, nil
}

// replaceMessage sends another message for a job that has none, or fails the job if that is impossible.
func (x *examiner) replaceMessage(ctx context.Context, j *record) error {
	if err := x.records.Confirm(ctx, j); err != nil {
		return err
	}
	var e jobrecord.Event = jobrecord.Lose{}
	// An earlier release may have made the message a dead letter, or failed to replay it, without saying so.
	switch seq, err := x.searchDeadLetters(ctx, j, fromMillis(j.Created), time.Time{}); {
	case err != nil:
		return err
	case seq != 0:
		l, err := x.node.DeadLetters().Get(ctx, seq)
		if err != nil {
			return err
		}
		e = jobrecord.DeadLetter{ID: j.ID, Kind: j.Kind, Error: l.Reason}
	}
	next, _, err := jobrecord.Apply(*j, e, x.now())
	if err == nil && next.IsActive() {
		err = x.sender().SendPrepared(ctx, j.SpareMessage(j.Input, x.now()))
	}
	if err != nil && !errors.Is(err, cluster.ErrDuplicate) {
		return err
	}
	if next.IsActive() {
		x.node.Config().Log.Warn("a job had lost its message, and has got a new one", "id", j.ID, "kind", j.Kind)
	}
	c, err := x.records.TryUpdate(ctx, *j, e)
	if err == nil && c.After.Lost {
		x.node.Config().Log.Warn("a job has lost its message, and has failed", "id", j.ID, "kind", j.Kind, "reason", c.After.Error, risk.Attr())
	}
	if err == nil {
		x.performOrWarn(ctx, &c.After)
	}
	return err
}
