package queue

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// moveToDeadLetters calls the kind's dead-letter hook, stores m as a dead letter, and returns the verdict for m.
func (q *Queue) moveToDeadLetters(ctx context.Context, m *message, attempts int, reason error) ackVerdict {
	r := q.Kinds[m.Kind]
	if r != nil {
		switch err := r.CallDeadLetterHook(ctx, m.ForHandler(), reason); {
		case errors.Is(err, jobrecord.ErrLeftover): // The message belongs to a job that was canceled or is gone.
			return ack
		case err != nil:
			return q.ackIfStored(m, err, delivery.DeadLetterRetryDelay)
		}
	} else if err := q.Jobs.ReportDeadLetter(ctx, m.ID, m.Kind, m.Header, reason); err != nil {
		q.Log.Debug("cannot mark the job of a dead letter as failed", "kind", m.Kind, "id", m.ID, "err", err)
	}
	err := q.PutDeadLetter(ctx, m.Entry, attempts, reason,
		func() time.Duration { return q.blockedDelay(deadLetterTarget, m) })
	verdict := q.ackIfStored(m, err, delivery.DeadLetterRetryDelay)
	if verdict == ack {
		q.Log.Warn("a message is a dead letter", "kind", m.Kind, "id", m.ID,
			"key", m.Header.Get(msgstore.HeaderKey), "attempts", attempts, "reason", reason)
		if r != nil {
			r.CountDeadLetter()
		}
	}
	return verdict
}
