package dispatch

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/risk"
)

const (
	flushInterval = 50 * time.Millisecond
	// standInChecks is how many checks a dispatcher gets to record the results, before the leaving node competes for its lock.
	standInChecks = 10
	// sizeLimitChecks is how many checks a checkpoint at its size limit gets, which may never record the results.
	sizeLimitChecks = 40
)

var (
	// ErrNotRecorded means that a checkpoint lacks a result.
	ErrNotRecorded = errors.New("the checkpoint lacks a finished message")
	// ErrSizeLimit means that a checkpoint lacks a result, and may have no space for it.
	ErrSizeLimit = errors.New("the checkpoint is at its size limit")
)

// Flush gets the results of a leaving worker into a checkpoint, because no dispatcher can ask for them afterwards.
type Flush struct {
	// Check returns nil if the stored checkpoint records the results, and otherwise [ErrNotRecorded], [ErrSizeLimit] or the
	// error of NATS.
	Check func(ctx context.Context) error
	// Dispatch runs the dispatcher whenever this node gets its lock, until ctx is canceled. A dispatcher that has stopped
	// without a final checkpoint has no successor if all nodes are leaving, so the worker stands in for one.
	Dispatch func(ctx context.Context)
	// Log names the checkpoint in its attributes.
	Log *slog.Logger
}

// Run returns when the results are recorded, when they cannot be, or when ctx is done.
func (f Flush) Run(ctx context.Context) error {
	var standIn sync.WaitGroup
	defer standIn.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var reason error // the result of the last check that ctx has not interrupted
	for misses := 0; ; {
		err := f.checkOnce(ctx)
		if err == nil || natsio.IsPermanent(err) {
			return err
		}
		if reason == nil || ctx.Err() == nil {
			reason = err
		}

		isAtLimit := errors.Is(err, ErrSizeLimit)
		if isAtLimit || errors.Is(err, ErrNotRecorded) {
			misses++
			if misses == standInChecks {
				standIn.Go(func() { f.Dispatch(ctx) })
			}
		}
		if isAtLimit && misses >= sizeLimitChecks {
			f.Log.Warn("a checkpoint is at its size limit, so its next dispatcher may repeat messages that this node has finished",
				risk.Attr())
			return nil
		}

		if !natsio.Sleep(ctx, flushInterval) {
			return natsio.AddContextError(ctx, reason)
		}
	}
}

func (f Flush) checkOnce(ctx context.Context) error {
	ctx, cancel := natsio.WithIdleTimeout(ctx)
	defer cancel()
	return f.Check(ctx)
}
