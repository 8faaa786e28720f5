package routing

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/shutdown"
	"github.com/catga/catga-go/routing/internal/dispatch"
)

// errNoCheckpoint replaces shutdown.ErrSilent if NATS keeps answering with an outdated checkpoint.
var errNoCheckpoint = fmt.Errorf("NATS responds, but a dispatcher has not stored its checkpoint: "+
	"run `catga status` to look for an unresponsive node or a full stream (%w)", context.DeadlineExceeded)

// Drain is one graceful shutdown of a Router. Its steps are StopIntake, AwaitHandlers, AwaitConfirmations and FlushReplies,
// in that order. They wait for as long as their context allows.
type Drain struct {
	router       *Router
	all          *components
	dispatchers  sync.WaitGroup // counts the goroutines that stop them
	lostOutcomes int            // of the jobs that finished before the shutdown
}

// BeginDrain starts to track the messages that finish. The Router keeps taking new ones.
func (r *Router) BeginDrain() (*Drain, error) {
	all, err := r.openComponents()
	if err != nil {
		return nil, err
	}

	all.queue.TrackAcks()
	all.keys.TrackResults()
	all.groups.TrackResults()
	return &Drain{router: r, all: all, lostOutcomes: r.countLostOutcomes()}, nil
}

func (r *Router) countLostOutcomes() (lost int) {
	for _, runner := range r.currentRunners() {
		lost += runner.CountLostOutcomes()
	}
	return lost
}

// Progress returns what is unfinished. It may be called at any time.
func (d *Drain) Progress() shutdown.Progress {
	p := shutdown.Progress{
		Acks:        d.all.queue.CountUnconfirmed(),
		Checkpoints: d.all.keys.CountUnconfirmed() + d.all.groups.CountUnconfirmed(),
	}
	for _, runner := range d.router.currentRunners() {
		handlers, outcomes := runner.CountActive()
		p.Handlers += handlers
		p.Outcomes += outcomes
	}
	return p
}

// HasLateAck reports whether the confirmation of an ack in a work queue has taken long enough for a failover.
func (d *Drain) HasLateAck() bool { return d.all.queue.HasLateAck() }

// StopIntake stops taking durable messages, without blocking. The running handlers are canceled with ctx.
func (d *Drain) StopIntake(ctx context.Context) {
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

// AwaitHandlers stops taking calls, and waits until all handlers have returned.
func (d *Drain) AwaitHandlers(ctx context.Context) error {
	defer d.dispatchers.Wait()

	if err := d.all.server.Drain(ctx); err != nil {
		return err
	}
	return d.all.queue.AwaitHandlers(ctx)
}

// AwaitConfirmations waits until NATS has stored the acks and checkpoints of the finished messages.
func (d *Drain) AwaitConfirmations(ctx context.Context) error {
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

	if lost := d.router.countLostOutcomes() - d.lostOutcomes; lost > 0 {
		err = errors.Join(err, fmt.Errorf("cannot store the outcomes of finished jobs (%d)", lost))
	}
	return err
}

// FlushReplies stops answering dispatchers, and waits until NATS has received the last replies.
func (d *Drain) FlushReplies(ctx context.Context) error { return d.all.server.Unsubscribe(ctx) }
