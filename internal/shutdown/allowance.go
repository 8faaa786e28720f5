package shutdown

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// MaxSilence outlasts an election with the stock timers of nats-server.
	MaxSilence = 12 * time.Second
	// secondChance is the least time that NATS gets after a wait for the application, during which it may have recovered.
	secondChance = 2 * time.Second
	pollInterval = 50 * time.Millisecond
)

// ErrSilent is the cause with which a step is canceled when NATS has been silent for too long.
var ErrSilent = fmt.Errorf("NATS does not accept writes: more than half of the NATS servers must be running (%w)",
	context.DeadlineExceeded)

// Allowance is the time for which NATS may be continuously silent during one shutdown. The steps share it, and must run
// sequentially.
type Allowance struct {
	progress    func() Progress
	silence     time.Duration
	unconfirmed int // at the last poll
}

// NewAllowance returns an allowance of [MaxSilence].
func NewAllowance(progress func() Progress) *Allowance { return &Allowance{progress: progress} }

// RunStep calls step, and cancels it if the allowance runs out. It replaces the error of a canceled context with the cause.
func (a *Allowance) RunStep(ctx context.Context, wait Wait, step func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { a.watchStep(ctx, wait, cancel) })

	err := step(ctx)
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = context.Cause(ctx)
	}
	cancel(nil)
	watch.Wait()

	if err == nil && wait == ForReply {
		a.silence = 0
	}
	return err
}

// watchStep counts ticks instead of reading the clock, so that a pause of this process is not blamed on NATS.
func (a *Allowance) watchStep(ctx context.Context, wait Wait, cancel context.CancelCauseFunc) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}

		a.recordPoll(wait, a.progress())
		if a.silence >= MaxSilence {
			cancel(ErrSilent)
			return
		}
	}
}

func (a *Allowance) recordPoll(wait Wait, p Progress) {
	hasConfirmed := p.Unconfirmed() < a.unconfirmed
	a.unconfirmed = p.Unconfirmed()

	switch {
	case hasConfirmed:
		a.silence = 0
	case wait.isForNATS(p):
		a.silence += pollInterval
	default:
		a.silence = min(a.silence, MaxSilence-secondChance)
	}
}
