package jobs

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

// undoPhase says what a run is doing.
type undoPhase int32

const (
	phaseForward  undoPhase = iota
	phaseCanceled           // The run began forward, but the job has been canceled since.
	phaseReplay
	phaseExecute
)

// runControl decides whether the handler may still do anything new. The phase only advances, and a run that was stopped
// stays stopped, with its context canceled. It is safe for concurrent use.
type runControl struct {
	cancel   context.CancelCauseFunc // of the handler's context
	stopped  atomic.Pointer[error]
	phase    atomic.Int32
	diverged atomic.Bool // whether the replay has gone beyond what earlier runs did
}

// stop decides the outcome of the run, whatever its handler returns later. The first reason counts and is returned,
// except that a misuse replaces a suspension.
func (c *runControl) stop(reason error) error {
	if c.currentPhase() == phaseReplay { // Only the replay ends. The undos run regardless.
		_ = c.refuseForward()
		return reason
	}
	isFirst := c.stopped.CompareAndSwap(nil, &reason)
	if !isFirst && errors.Is(c.stopReason(), errSuspended) && !errors.Is(reason, cluster.ErrSnoozed) {
		c.stopped.Store(&reason)
	}
	c.cancel(c.stopReason())
	return c.stopReason()
}

// stopReason returns the result of stop, or nil.
func (c *runControl) stopReason() error {
	if reason := c.stopped.Load(); reason != nil {
		return *reason
	}
	return nil
}

// stopUnlessCanceled stops the run after a failure of NATS, which the handler must not mistake for a failure of its step.
func (c *runControl) stopUnlessCanceled(err error) error {
	if err == nil || errors.Is(err, ErrCanceled) {
		return err
	}
	return c.stop(err)
}

// suspendUndos stops a run that has not begun its replay. Unlike stop, it keeps the undos from running.
func (c *runControl) suspendUndos(reason error) { c.stopped.Store(&reason) }

func (c *runControl) currentPhase() undoPhase { return undoPhase(c.phase.Load()) }

func (c *runControl) enterPhase(p undoPhase) { c.phase.Store(int32(p)) }

func (c *runControl) hasDiverged() bool { return c.diverged.Load() }

// refuseForward returns an error if the handler may not do anything that earlier runs have not done.
func (c *runControl) refuseForward() error {
	switch c.currentPhase() {
	case phaseCanceled:
		return ErrCanceled
	case phaseReplay:
		c.diverged.Store(true)
		return errUndoing
	}
	return nil
}

// noticeCancellation cancels a run whose job has turned to its undos in the meantime.
func (c *runControl) noticeCancellation(j *record) {
	if j.IsUndoing() && c.phase.CompareAndSwap(int32(phaseForward), int32(phaseCanceled)) {
		c.cancel(ErrCanceled)
	}
}

// noticeLoss cancels a run that no longer owns its job.
func (c *runControl) noticeLoss(reason error) {
	if !errors.Is(reason, ErrCanceled) {
		_ = c.stop(reason) // Another run executes the remaining steps, even those that ignore the handler's context.
	}
	c.cancel(reason)
}
