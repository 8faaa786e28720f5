package jobstore

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// messageTimeout limits how long an operation on a message waits for the bucket.
const messageTimeout = 5 * time.Second

// UpdateIfJob applies an event to the job of a message, and fires the timers that this makes due. It does nothing if the
// message is not a job, if the event does not concern the job, or if the NATS user has no access to jobs.
func (s *Store) UpdateIfJob(ctx context.Context, id string, e jobrecord.Event) (Change, error) {
	if id == "" || !access.Allows(ctx, s.cfg.NC, "$JS.API.STREAM.MSG.GET."+s.stream, s.cfg.Cluster.KeySubject(wire.Jobs, "*")) {
		return Change{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, messageTimeout)
	defer cancel()
	c, err := s.UpdateFunc(ctx, id, func(r *jobrecord.Record) jobrecord.Event {
		if !r.IsJob() || r.IsFinal() {
			return jobrecord.Sequence{}
		}
		return e
	})
	return c, outcome.Ignore(err, natsio.ErrMissing, natsio.ErrDenied, jobrecord.ErrNotFound, jobrecord.ErrEnded, jobrecord.ErrLeftover)
}

// Replay reopens the job of a dead letter and calls resend. If that is refused, the job has failed again.
//
// A record that cannot be updated does not prevent the replay, because a replayed message also reopens its job.
func (s *Store) Replay(ctx context.Context, id string, e jobrecord.Reopen, resend func() error) error {
	reopened, _ := s.UpdateIfJob(ctx, id, e)
	err := resend()
	if errors.Is(err, outcome.ErrNotDelivered) && reopened.Stored() {
		// If this fails too, or the outcome is unknown, the reconciler completes the replay.
		_, _ = s.UpdateIfJob(context.WithoutCancel(ctx), id, jobrecord.RevertReopen{Letter: e.Letter, Code: reopened.Before.Code})
	}
	return err
}
