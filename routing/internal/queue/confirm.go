package queue

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/internal/msgstore"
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
func (q *Queue) TrackAcks() { q.acks.isActive.Store(true) }

// CountUnconfirmed returns how many messages have finished since TrackAcks, and lack the confirmation of their ack or retry.
func (q *Queue) CountUnconfirmed() int { return int(q.acks.unconfirmed.Load()) }

// HasLateAck reports whether the confirmation of an ack in a work queue has taken long enough for a failover.
func (q *Queue) HasLateAck() bool { return q.acks.hasLateAck.Load() }

// confirmFinalAck keeps an acknowledged message in flight until NATS has stored the ack.
func (p *puller) confirmFinalAck(h *inFlightMessage) {
	reply := h.reply
	began := time.Now()
	h.isConfirming = true

	p.confirmFinished(func(ctx context.Context) error { return p.confirmAck(ctx, reply) }, func(error) {
		if p.base == msgstore.Work && time.Since(began) > lateAckDelay {
			p.q.acks.hasLateAck.Store(true)
		}
		h.isConfirming = false
		p.forgetIfSettled(h)
	})
}

// confirmEarlierAck confirms the last ack from before TrackAcks. It can be hours old, so CountUnconfirmed leaves it out.
func (p *puller) confirmEarlierAck() {
	acked := p.lastAck
	if acked == "" || !p.q.acks.isActive.Load() {
		return
	}

	p.unconfirmedAck = ""
	p.retryUntilConfirmed(func(ctx context.Context) error {
		err := p.confirmAck(ctx, acked)
		if err == nil {
			return nil
		}

		ctx, cancel := natsio.WithIdleTimeout(ctx)
		defer cancel()
		info, infoErr := p.fetchInfo(ctx)
		if infoErr != nil || info.NumAckPending == 0 { // A consumer that was recreated since the ack never replies.
			return infoErr
		}
		return err
	}, func(error) {})
}

// confirmFinished is retryUntilConfirmed for a write that CountUnconfirmed includes until it has succeeded.
func (p *puller) confirmFinished(write func(context.Context) error, after func(error)) {
	p.q.acks.unconfirmed.Add(1)
	p.retryUntilConfirmed(write, func(err error) {
		if err == nil {
			p.q.acks.unconfirmed.Add(-1)
		}
		after(err)
	})
}

// retryUntilConfirmed repeats a write in the background until it succeeds or the Queue is closed. Leave waits for it.
func (p *puller) retryUntilConfirmed(write func(context.Context) error, after func(error)) {
	p.awaitedWrites++
	p.runInBackground(func(ctx context.Context) error {
		for {
			err := write(ctx)
			if err == nil || natsio.IsPermanent(err) || !natsio.Backoff(ctx, confirmRetryDelay) {
				return err
			}
		}
	}, func(err error) {
		p.awaitedWrites--
		if p.confirmErr == nil {
			p.confirmErr = err
		}
		after(err)
	})
}

// awaitConfirmations returns when no puller has a write to confirm. If the Queue is aborted first, it cancels those writes.
func (q *Queue) awaitConfirmations(pullers []*puller) {
	for _, p := range pullers {
		select {
		case <-p.confirmed:
		case <-q.handlerCtx.Done():
			q.cancelPullers()
		}
	}
}

// joinConfirmErrors must be called after the pullers have exited.
func joinConfirmErrors(pullers []*puller) (err error) {
	for _, p := range pullers {
		err = errors.Join(err, p.confirmErr)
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
