package queue

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// scheduleRetry schedules the next attempt of m with the given number of failures, and finishes m.
//
// A retry is a delayed copy in LATER rather than a delayed nak, because a nak would hold up the purge and count toward a
// ClusterLimit for the whole backoff. When the copy is due, forwardDue returns it to its destination.
//
// A nak also counts as a delivery, which is how crashes are counted, so a short outage would produce dead letters.
func (q *Queue) scheduleRetry(m *message, failures int, delay time.Duration) {
	storeErr := q.storeRetry(q.ctx, m, delay, failures)
	verdict := q.ackIfStored(m, storeErr, delay)
	noSpace := errors.Is(storeErr, outcome.ErrFull) || errors.Is(storeErr, outcome.ErrTooLarge)
	if noSpace {
		go q.retryInPlace(m, failures, delay)
		return
	}
	m.finish(verdict)
}

// retryInPlace is the fallback when LATER cannot take a retry: it waits out the backoff on this node and runs the
// handler again. The message keeps its puller slot, which applies backpressure: a node whose handlers all fail pulls no
// more messages until LATER has space. Meanwhile it keeps trying to store the retry, or a long backoff would stall the
// kind long after that.
func (q *Queue) retryInPlace(m *message, failures int, delay time.Duration) {
	release := q.Kinds[m.Kind].HoldRetry()
	due := q.awaitRetry(m, failures, delay)
	release()
	if due {
		m.Failures = failures
		m.isRetriedHere = true
		m.Deliveries = 1 // Only consecutive crashes count.
		m.Redeliveries = 0
		q.handleMessage(m)
	}
}

// awaitRetry returns true when the backoff of m is over. It finishes m and returns false if LATER takes the retry or the
// node leaves first.
func (q *Queue) awaitRetry(m *message, failures int, delay time.Duration) bool {
	due := time.Now().Add(delay)
	for time.Until(due) > minBlockedDelay+natsio.RequestTimeout &&
		natsio.Backoff(m.leaveCtx, minBlockedDelay) {
		ctx, cancel := context.WithTimeout(q.ctx, natsio.RequestTimeout)
		err := q.storeRetry(ctx, m, time.Until(due), failures)
		cancel()
		if err == nil || errors.Is(err, outcome.ErrDuplicate) {
			m.finish(ack)
			return false
		}
		if errors.Is(err, outcome.ErrTooLarge) {
			break
		}
	}
	if !natsio.Sleep(m.leaveCtx, time.Until(due)) {
		m.finish(nakAfter(0))
		return false
	}
	return true
}

// requeueLater postpones m for a reason other than a retry: it stores a copy in LATER that is due after delay and
// records the given number of failures. It returns the verdict for the original.
func (q *Queue) requeueLater(ctx context.Context, m *message, delay time.Duration, failures int) ackVerdict {
	return q.ackIfStored(m, q.storeRetry(ctx, m, delay, failures), delay)
}

// storeRetry stores the delayed copy for a retry. Its ID is deterministic: if the node crashes before the ack and the
// redelivered message fails again, the server drops the second copy as a duplicate.
func (q *Queue) storeRetry(ctx context.Context, m *message, delay time.Duration, failures int) error {
	id := fmt.Sprintf("%s.%d", q.UniqueName(m.Entry), failures)
	headers := []string{msgstore.HeaderFailures, strconv.Itoa(failures), msgstore.HeaderDeliveries, "0"}
	if failures > 0 && (m.Failures == 0 || wire.FailingSince(m.Header).IsZero()) {
		headers = append(headers, wire.HeaderFailing, strconv.FormatInt(q.Clock.Now().UnixMilli(), 10))
	}
	return q.PutLater(ctx, m.Entry, delay, id, headers...)
}

// ackIfStored returns the verdict for m, given the result err of storing its copy elsewhere: an ack if the copy exists,
// and otherwise a nak that redelivers m after delay.
func (q *Queue) ackIfStored(m *message, err error, delay time.Duration) ackVerdict {
	if err == nil || errors.Is(err, outcome.ErrDuplicate) {
		return ack
	}
	q.Log.Warn("cannot move message; it will be redelivered",
		"subject", m.Subject, "id", m.ID, "pause", delay, "err", err)
	return nakAfter(delay)
}
