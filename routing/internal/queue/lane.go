package queue

import (
	"errors"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

// laneMoveSlots is how many messages a node moves to lanes concurrently. It is independent of the handler's concurrency.
const laneMoveSlots = 64

// moveToLane moves a work-queue message to where the limits of its kind apply. While LANES is full, the message keeps its
// puller slot, so that the others wait in WORK.
func (q *Queue) moveToLane(m *message) ackVerdict {
	for {
		err := q.MoveToLane(q.ctx, m.Entry)
		switch {
		case err == nil, errors.Is(err, outcome.ErrDuplicate):
			return ack
		case errors.Is(err, outcome.ErrTooLarge):
			return q.moveToDeadLetters(q.ctx, m, m.Failures, err)
		case !errors.Is(err, outcome.ErrFull) && q.ctx.Err() == nil:
			q.Log.Warn("cannot move a message to its lane; retrying", "kind", m.Kind, "id", m.ID, "err", err)
		}
		if !natsio.Backoff(m.leaveCtx, moveRetryDelay) {
			return q.returnUnstarted(m)
		}
	}
}
