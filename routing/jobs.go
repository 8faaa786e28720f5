package routing

import (
	"context"
	"errors"
	"slices"

	"github.com/catga/catga-go/internal/job/jobmeter"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// PrepareSend returns the message that Send would store for a target that names one node.
func (r *Router) PrepareSend(ctx context.Context, to Target, m Raw, o SendOptions) (_ jobrecord.Message, err error) {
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
func (r *Router) SendPrepared(ctx context.Context, m jobrecord.Message) error {
	parts, err := r.openComponents()
	if err == nil {
		err = parts.store.SendGrouped(ctx, msgstore.Message(m))
	}
	return opError("send", err)
}

// SendAllPrepared is SendPrepared for up to 1,000 messages, which it stores in any order.
func (r *Router) SendAllPrepared(ctx context.Context, ms []jobrecord.Message) []error {
	parts, err := r.openComponents()
	if err != nil {
		return slices.Repeat([]error{opError("send", err)}, len(ms))
	}
	all := make([]msgstore.Message, len(ms))
	for i, m := range ms {
		all[i] = msgstore.Message(m)
	}
	errs := parts.store.SendGroup(ctx, all)
	for i, err := range errs {
		errs[i] = opError("send", err)
	}
	return errs
}

// JobMeter returns the meter in which the node counts the outcomes of jobs.
func (r *Router) JobMeter() *jobmeter.Meter { return r.jobMeter }
