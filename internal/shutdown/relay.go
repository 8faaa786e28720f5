package shutdown

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"
)

// A relay copies messages and then confirms them at their source. If it stops between the two steps, its successor
// copies them again.

const (
	copyGrace = time.Second
	// confirmGrace is longer, so that one copy that hangs cannot prevent the confirmation of the others.
	confirmGrace = 1500 * time.Millisecond
)

// ExtendRelay returns the contexts for the two steps of a relay. They outlive ctx briefly if its error or its cause is
// graceful, and otherwise end with it. If ctx is already done, so are they, because nothing has begun.
func ExtendRelay(ctx context.Context, graceful error) (copying, confirming context.Context, cancel context.CancelFunc) {
	if ctx.Err() != nil {
		return ctx, ctx, func() {}
	}

	copying, cancelCopy := Extend(ctx, graceful, copyGrace)
	confirming, cancelConfirm := Extend(ctx, graceful, confirmGrace)
	return copying, confirming, func() {
		cancelCopy()
		cancelConfirm()
	}
}

// Extend returns a context that outlives ctx by a grace period if the error or the cause of ctx is graceful. It keeps the
// values and the deadline of ctx.
func Extend(ctx context.Context, graceful error, grace time.Duration) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopDeadline := func() {}
	deadline, hasDeadline := ctx.Deadline()
	if hasDeadline {
		extended, stopDeadline = context.WithDeadline(extended, deadline)
	}

	stopWatch := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		isGraceful := errors.Is(ctx.Err(), graceful) || errors.Is(cause, graceful)
		isExpired := hasDeadline && !time.Now().Before(deadline) // Canceling would hide context.DeadlineExceeded.
		if isGraceful || isExpired {
			select {
			case <-time.After(grace):
			case <-extended.Done():
			}
		}
		cancel(cause)
	})
	return extended, func() {
		stopWatch()
		stopDeadline()
		cancel(nil)
	}
}

// RunRelay calls relay, and stops waiting for it shortly after leaving is closed, because many database clients ignore
// their context while the server hangs. The call then continues in the background until its client gives up.
func RunRelay(leaving <-chan struct{}, relay func() error) (isAbandoned bool, err error) {
	done := make(chan struct{})
	result := errors.New("the relay called runtime.Goexit")
	var panicked string
	go func() {
		defer close(done)
		defer func() {
			if v := recover(); v != nil {
				panicked = fmt.Sprintf("%v\n\n%s", v, debug.Stack())
			}
		}()
		result = relay()
	}()

	select {
	case <-done:
	case <-leaving:
		select {
		case <-done:
		case <-time.After(confirmGrace):
			return true, nil
		}
	}

	if panicked != "" {
		panic(panicked) // The caller is a leader function, whose node recovers.
	}
	return false, result
}
