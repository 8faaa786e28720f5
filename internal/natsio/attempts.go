package natsio

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// maxFullServers is how many full servers a stream can have beside a working quorum. Each steps down when it refuses a write,
// so the next attempt reaches another one.
const maxFullServers = 2

// nextStep is what follows an attempt.
type nextStep int

const (
	finish nextStep = iota
	retryNow
	retryLater
)

// attempts runs and judges the attempts of one call of [Retry].
type attempts struct {
	RetryOption
	timeout     time.Duration
	fullServers int
}

func (a *attempts) run(ctx context.Context, request func(context.Context) error) (nextStep, error) {
	switch {
	case a.isOperation:
		return runOperation(ctx, request)
	case a.watcher != nil:
		return a.runWrite(ctx, request)
	default:
		return a.runRequest(ctx, request)
	}
}

func (a *attempts) runRequest(ctx context.Context, request func(context.Context) error) (nextStep, error) {
	attempt, cancel := withIdleTimeout(ctx, a.timeout)
	defer cancel()

	err := request(attempt)
	if a.growsTimeout && attempt.Err() != nil {
		a.timeout = min(2*a.timeout, defaultRetryTimeout)
	}
	return a.judgeResult(err), err
}

func (a *attempts) runWrite(ctx context.Context, write func(context.Context) error) (nextStep, error) {
	attempt, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()

	id := a.watcher.AddWrite(attempt, cancel, a.subject)
	err := write(attempt)
	a.watcher.RemoveWrite(id)

	isAborted := err != nil && errors.Is(attempt.Err(), context.Canceled) && ctx.Err() == nil
	if isAborted { // The caller has canceled nothing, so it must not see context.Canceled.
		return retryNow, fmt.Errorf("%w on %s (%w)", ErrNoAnswer, a.subject, context.DeadlineExceeded)
	}
	return a.judgeResult(err), err
}

func runOperation(ctx context.Context, operation func(context.Context) error) (nextStep, error) {
	err := operation(ctx)
	isStopped := errors.Is(err, outcome.ErrNotJoined) || errors.Is(err, outcome.ErrClosed)
	switch {
	case err == nil || isStopped || IsPermanent(err):
		return finish, err
	case ctx.Value(failFastKey{}) != nil:
		return finish, AddContextError(ctx, err)
	}
	return retryLater, err
}

func (a *attempts) judgeResult(err error) nextStep {
	isFinal := err == nil || IsPermanent(err)
	if FullnessOf(err) == ServerFull {
		a.fullServers++
		isFinal = a.fullServers > maxFullServers
	}

	if isFinal {
		return finish
	}
	return retryLater
}

// minDelay returns the least delay after a failed attempt.
func (a *attempts) minDelay(ctx context.Context) time.Duration {
	if a.watcher == nil {
		return 0
	}
	return a.watcher.RetryDelay(ctx)
}
