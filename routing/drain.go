package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/catga/catga-go/internal/link/routerlink"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/shutdown"
	"github.com/catga/catga-go/routing/internal/dispatch"
)

// errNoCheckpoint replaces shutdown.ErrSilent if NATS keeps answering with an outdated checkpoint.
var errNoCheckpoint = fmt.Errorf("NATS responds, but a dispatcher has not stored its checkpoint: "+
	"run `catga status` to look for an unresponsive node or a full stream (%w)", context.DeadlineExceeded)

// Drain shuts the Router down gracefully. No new handlers start, running handlers finish and may still send, and
// unstarted messages go to other nodes. The other nodes must already know that this one is leaving.
//
// Drain waits until NATS has confirmed the finished messages, and returns an error if NATS is silent for 12 s.
func (r *Router) Drain(ctx context.Context) error {
	d, err := internals{r}.BeginDrain()
	if err != nil {
		return err
	}

	d.StopIntake(ctx)
	allowance := shutdown.NewAllowance(d.Progress)
	err = cmp.Or(
		opError("wait for running handlers", allowance.RunStep(ctx, shutdown.ForHandlers, d.AwaitHandlers)),
		opError("confirm finished messages", allowance.RunStep(ctx, shutdown.ForConfirmations, d.AwaitConfirmations)),
	)
	if ctx.Err() == nil {
		err = errors.Join(err, opError("send the last replies", allowance.RunStep(ctx, shutdown.ForReply, d.FlushReplies)))
	}

	if err != nil {
		err = natsio.AddContextError(ctx, err)
		_ = r.components.Load().queue.Close() // It would keep waiting for NATS, and its error says nothing new.
	}
	return err
}

// drain is one graceful shutdown. [routerlink.Drain] documents its methods.
type drain struct {
	*Router
	all          *components
	dispatchers  sync.WaitGroup // counts the goroutines that stop them
	lostOutcomes int            // of the jobs that finished before the shutdown
}

// BeginDrain starts to track the messages that finish. The Router keeps taking new ones.
func (r internals) BeginDrain() (routerlink.Drain, error) {
	all, err := r.openComponents()
	if err != nil {
		return nil, err
	}

	all.queue.TrackAcks()
	all.keys.TrackResults()
	all.groups.TrackResults()
	return &drain{Router: r.Router, all: all, lostOutcomes: r.countLostOutcomes()}, nil
}

func (r *Router) countLostOutcomes() (lost int) {
	for _, runner := range r.currentRunners() {
		lost += runner.CountLostOutcomes()
	}
	return lost
}

func (d *drain) Progress() shutdown.Progress {
	p := shutdown.Progress{
		Acks:        d.all.queue.CountUnconfirmed(),
		Checkpoints: d.all.keys.CountUnconfirmed() + d.all.groups.CountUnconfirmed(),
	}
	for _, runner := range d.currentRunners() {
		handlers, outcomes := runner.CountActive()
		p.Handlers += handlers
		p.Outcomes += outcomes
	}
	return p
}

func (d *drain) HasLateAck() bool { return d.all.queue.HasLateAck() }

func (d *drain) StopIntake(ctx context.Context) {
	d.all.leaving.Store(true)
	d.all.limiter.Stop()
	d.all.server.RefuseAssignments()
	d.all.queue.BeginLeave(ctx)

	d.dispatchers.Go(d.all.keys.Close)
	d.dispatchers.Go(d.all.groups.Close)
	if d.all.recovery != nil {
		d.dispatchers.Go(d.all.recovery.Close)
	}
}

func (d *drain) AwaitHandlers(ctx context.Context) error {
	defer d.dispatchers.Wait()

	if err := d.all.server.Drain(ctx); err != nil {
		return err
	}
	return d.all.queue.AwaitHandlers(ctx)
}

func (d *drain) AwaitConfirmations(ctx context.Context) error {
	err := flight.All(
		func() error { return d.all.queue.AwaitLeave(ctx) },
		func() error { return d.all.keys.FlushCheckpoints(ctx) },
		func() error { return d.all.groups.FlushCheckpoints(ctx) },
	)
	if errors.Is(err, dispatch.ErrNotRecorded) && errors.Is(context.Cause(ctx), shutdown.ErrSilent) {
		return errNoCheckpoint
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if lost := d.countLostOutcomes() - d.lostOutcomes; lost > 0 {
		err = errors.Join(err, fmt.Errorf("cannot store the outcomes of finished jobs (%d)", lost))
	}
	return err
}

func (d *drain) FlushReplies(ctx context.Context) error { return d.all.server.Unsubscribe(ctx) }
