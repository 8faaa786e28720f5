package queue

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// An ack is normally published without a reply, and a reconnect or an election can drop it. A leaving node has each ack
// confirmed instead. Its message stays in flight until then, so the puller repeats the ack whenever it extends deadlines.

const (
	// lateAckDelay is less than other nodes need to fail over the work of a node that is cut off.
	lateAckDelay = time.Second
	// confirmRetryDelay follows an immediate failure, as while a consumer has no leader.
	confirmRetryDelay = 100 * time.Millisecond
)

// ackTracker is the state of the confirmations of all pullers.
type ackTracker struct {
	isActive    atomic.Bool
	unconfirmed atomic.Int64
	hasLateAck  atomic.Bool
}

// TrackAcks makes the Queue have each further ack confirmed.
func (q *Queue) TrackAcks() { q.ackTracker.isActive.Store(true) }

// CountUnconfirmed returns how many messages have finished since TrackAcks, and lack the confirmation of their ack or retry.
func (q *Queue) CountUnconfirmed() int { return int(q.ackTracker.unconfirmed.Load()) }

// HasLateAck reports whether the confirmation of an ack in a work queue has taken long enough for a failover.
func (q *Queue) HasLateAck() bool { return q.ackTracker.hasLateAck.Load() }

// confirmer makes the writes of a puller that Leave waits for. done closes when the puller is idle and none is under way.
type confirmer struct {
	background *background
	tracker    *ackTracker
	done       chan struct{}

	awaited int   // the writes that are under way
	err     error // the first failure among those of retry
}

// run makes a write in the background. Leave waits for it.
func (c *confirmer) run(write func(context.Context) error, after func(error)) {
	c.awaited++
	c.background.run(write, func(err error) {
		c.awaited--
		after(err)
	})
}

// retry is run for a write that is repeated until it succeeds or the Queue is closed.
func (c *confirmer) retry(write func(context.Context) error, after func(error)) {
	c.run(func(ctx context.Context) error {
		for {
			err := write(ctx)
			if err == nil || natsio.IsPermanent(err) || !natsio.Backoff(ctx, confirmRetryDelay) {
				return err
			}
		}
	}, func(err error) {
		c.err = cmp.Or(c.err, err)
		after(err)
	})
}

// retryCounted is retry for a write that CountUnconfirmed includes until it has succeeded.
func (c *confirmer) retryCounted(write func(context.Context) error, after func(error)) {
	c.tracker.unconfirmed.Add(1)
	c.retry(write, func(err error) {
		if err == nil {
			c.tracker.unconfirmed.Add(-1)
		}
		after(err)
	})
}

// awaitConfirmations returns when no puller has a write to confirm. If the Queue is aborted first, it cancels those writes.
func (q *Queue) awaitConfirmations(pullers []*puller) {
	for _, p := range pullers {
		select {
		case <-p.confirmer.done:
		case <-q.handlerCtx.Done():
			q.cancelPullers()
		}
	}
}

// joinConfirmErrors must be called after the pullers have exited.
func joinConfirmErrors(pullers []*puller) (err error) {
	for _, p := range pullers {
		err = errors.Join(err, p.confirmer.err)
	}
	return err
}

// confirmAck repeats an ack and waits until the servers have stored it. That covers the earlier acks of this node, unless a
// reconnect or an election has dropped them.
func (c *consumer) confirmAck(ctx context.Context, acked string) error {
	if acked == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	_, err := c.q.NC.RequestWithContext(ctx, acked, []byte(ack))
	return err
}

// confirmOldAck is confirmAck for an ack that can be hours old. A consumer that was recreated since then never replies.
func (c *consumer) confirmOldAck(ctx context.Context, acked string) error {
	err := c.confirmAck(ctx, acked)
	if err == nil {
		return nil
	}

	ctx, cancel := natsio.WithIdleTimeout(ctx)
	defer cancel()
	info, infoErr := c.fetchInfo(ctx)
	if infoErr != nil || info.NumAckPending == 0 {
		return infoErr
	}
	return err
}
