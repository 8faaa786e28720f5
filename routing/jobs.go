package routing

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// PrepareSend returns the message that Send would store for a target that names one node.
func (r internals) PrepareSend(ctx context.Context, to Target, m Raw, o SendOptions) (_ jobrecord.Message, err error) {
	defer func() { err = opError("send", err) }()
	parts, err := r.openComponents()
	if err != nil {
		return jobrecord.Message{}, err
	}
	if o.AtMostOnce {
		return jobrecord.Message{}, invalidInput(errors.New("a job is always stored, so it cannot have AtMostOnce"))
	}
	out, err := r.buildEnvelopes(ctx, parts.store, unwrapTarget(to), m, o)
	if err != nil {
		return jobrecord.Message{}, err
	}
	out[0].From = r.cfg.Node
	return jobrecord.Message(out[0]), nil
}

// SendPrepared stores a result of PrepareSend. It returns the errors of Send.
func (r internals) SendPrepared(ctx context.Context, m jobrecord.Message) error {
	parts, err := r.openComponents()
	if err == nil {
		err = parts.store.SendGrouped(ctx, msgstore.Message(m))
	}
	return opError("send", err)
}

// cancelDelayed removes the delayed messages with an ID. It cancels their job first, because the reconciler would give a
// new message to one that is still waiting.
func cancelDelayed(ctx context.Context, s *msgstore.Store, id string) error {
	if ctx.Err() != nil {
		return outcome.NotDelivered(outcome.Ended(ctx))
	}
	wasJob, err := s.Jobs.ReportCancel(ctx, id)
	if err != nil {
		return outcome.Unknown(fmt.Errorf("cancel the job of the message: %w", err))
	}
	err = s.Cancel(ctx, id)
	if wasJob && errors.Is(err, outcome.ErrNotDelayed) {
		return nil
	}
	return err
}
