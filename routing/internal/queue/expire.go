package queue

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/routing/internal/delivery"
)

// Expire dead-letters the work-queue messages of a kind that were stored before cutoff: see [delivery.Expiry]. It returns
// when it finds a younger message or ctx is canceled.
func (q *Queue) Expire(ctx context.Context, kind string, cutoff time.Time) error {
	work := q.workConsumer(kind)
	var oldest read.Message
	var ok bool // false if the work queue is empty
	err := natsio.Retry(ctx, q.NC, func(ctx context.Context) (err error) {
		if err = work.purgeOrphaned(ctx); err == nil {
			oldest, ok, err = read.Get(ctx, q.NC, work.stream,
				read.Query{Seq: 1, NextBySubj: work.config.FilterSubjects[0]})
		}
		return err
	})
	if err != nil || !ok || !oldest.Time.Before(cutoff) {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	// Pull one message at a time, because each delivery of a younger message counts as a crash.
	return work.drainOrphaned(ctx, 1, func(ctx context.Context, m *message) ackVerdict {
		if !m.Time.Before(cutoff) { // Not m.Sent: the message may have been retried for days.
			stop()
			<-m.leaveCtx.Done() // Wait until pulling has stopped, or the nak would loop.
			return nakAfter(0)
		}
		return q.moveToDeadLetters(ctx, m, m.Failures, delivery.ErrExpired)
	})
}

// drainOrphaned calls process for each message of a consumer whose nodes are gone, until ctx is canceled. Calls that
// are under way by then get handlerExitTimeout to finish.
func (c *consumer) drainOrphaned(
	ctx context.Context, slots int, process func(context.Context, *message) ackVerdict,
) error {
	c.config.InactiveThreshold = anonymousConsumerTTL // A consumer that is created here must not linger.
	prepare := func(ctx context.Context) error {
		if err := c.createIfMissing(ctx); err != nil {
			return err
		}
		return c.purgeOrphaned(ctx) // The node may have crashed before its last purge.
	}
	err := c.evictWhileRefused(ctx, func(ctx context.Context) error { return natsio.Retry(ctx, c.q.NC, prepare) })
	if err == nil {
		err = c.releaseInFlight(ctx, releaseDelay)
	}
	if err != nil {
		return err
	}
	workCtx, cancelWork := context.WithCancel(c.q.ctx)
	defer cancelWork()
	c.slots, c.process = slots, func(m *message) {
		verdict := process(workCtx, m)
		// Retry here instead of sending a nak, because each delivery counts as a crash.
		for verdict != ack && natsio.Backoff(ctx, min(max(verdict.delay(), moveRetryDelay), delivery.DeadLetterRetryDelay)) {
			verdict = process(workCtx, m)
		}
		m.finish(verdict)
	}
	p, err := c.startPuller()
	if err != nil {
		return err
	}
	<-ctx.Done()
	p.stop()
	defer time.AfterFunc(handlerExitTimeout, cancelWork).Stop()
	<-p.done
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), natsio.RequestTimeout)
	defer cancel()
	_ = c.confirmAck(ctx, p.acks.untried)
	return c.purgeOrphaned(ctx)
}
