package natsio

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
)

const (
	defaultRetryTimeout = 30 * time.Second // Applies if the context has no deadline.
	// RetryDelay is the pause between two attempts of a request.
	RetryDelay = 50 * time.Millisecond

	// maxFullServers is how many full servers a stream can have beside a working quorum. Each steps down when it refuses a
	// write, so the next attempt reaches another one.
	maxFullServers = 2
)

// RetryTransient retries a request while it fails with a transient error, such as during a server restart or a leader
// election. It gives up when ctx is done, or after 30 s if ctx has no deadline. Each attempt has the timeout of
// [WithIdleTimeout].
func RetryTransient(ctx context.Context, request func(context.Context) error) error {
	return retryWithTimeouts(ctx, nil, 1, nil, "", request)
}

// Retry is [RetryTransient] for a request that every node makes.
func (p *Pacer) Retry(ctx context.Context, request func(context.Context) error) error {
	return retryWithTimeouts(ctx, p, 1, nil, "", request)
}

// RetryLargeRead is like RetryTransient for replies that may be large: the timeout doubles after each attempt that
// times out.
func RetryLargeRead(ctx context.Context, request func(context.Context) error) error {
	return retryWithTimeouts(ctx, nil, 2, nil, "", request)
}

// WriteWatcher tracks pending writes, and aborts those that it knows to be lost.
type WriteWatcher interface {
	AddWrite(ctx context.Context, abort context.CancelFunc, subject string) (id uint64)
	RemoveWrite(id uint64)
	// RetryDelay returns the least delay before a failed write is sent again.
	RetryDelay(ctx context.Context) time.Duration
	Pacer() *Pacer
}

// RetryWatched is like RetryTransient for a write to subject, and repeats an attempt as soon as w aborts it.
func RetryWatched(ctx context.Context, w WriteWatcher, subject string, write func(context.Context) error) error {
	return retryWithTimeouts(ctx, w.Pacer(), 1, w, subject, write)
}

// retryWithTimeouts multiplies the timeout by growth after each attempt that times out. If r is not nil, it may abort
// an attempt to write to subject.
func retryWithTimeouts(ctx context.Context, pacer *Pacer, growth time.Duration, r WriteWatcher, subject string,
	request func(context.Context) error,
) error {
	end := time.Now().Add(defaultRetryTimeout)
	withTimeout := withIdleTimeout
	if r != nil { // A write is a single request.
		withTimeout = context.WithTimeout
	}
	fullServers := 0
	for wait := RequestTimeout; ; {
		began := time.Now()
		once, cancel := withTimeout(ctx, wait)
		delay := RetryDelay
		var err error
		if r == nil {
			err = request(once)
		} else {
			id := r.AddWrite(once, cancel, subject)
			err = request(once)
			r.RemoveWrite(id)
			if err != nil {
				delay = max(delay, r.RetryDelay(ctx))
			}
		}
		aborted := err != nil && errors.Is(once.Err(), context.Canceled) && ctx.Err() == nil
		if once.Err() != nil {
			wait = min(growth*wait, defaultRetryTimeout)
		}
		cancel()
		permanent := IsPermanent(err)
		if FullnessOf(err) == ServerFull {
			fullServers++
			permanent = fullServers > maxFullServers
		}
		if aborted { // The caller has canceled nothing, so it must not see context.Canceled.
			err = fmt.Errorf("%w on %s (%w)", ErrNoAnswer, subject, context.DeadlineExceeded)
		} else if err == nil || permanent {
			return err
		} else if !Backoff(ctx, delay) || !pacer.Pause(ctx, began) {
			return AddContextError(ctx, err)
		}
		if _, ok := ctx.Deadline(); !ok && time.Now().After(end) {
			return err
		}
	}
}

// IsPermanent reports whether retrying a request cannot help. A full stream needs a special case, because it has the same
// status as a server that is not ready.
func IsPermanent(err error) bool {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && !errors.Is(err, context.DeadlineExceeded) { // Otherwise the stream was not created in time.
		return IsFull(err) || api.Code != 503 && api.ErrorCode != codeInProcess && api.ErrorCode != CodeBusy && !IsReplicating(err)
	}
	return slices.ContainsFunc([]error{
		ErrDenied, ErrMissing, ErrDiffers, outcome.ErrDuplicate, outcome.ErrFull, nats.ErrMaxPayload, nats.ErrBadHeaderMsg, nats.ErrConnectionClosed,
	}, func(known error) bool { return errors.Is(err, known) })
}

// MayBeStored reports whether a message may have been stored although publishing it returned err.
func MayBeStored(err error) bool {
	if errors.Is(err, ErrUnconfirmed) {
		return true
	}
	if _, ok := errors.AsType[*jetstream.APIError](err); ok || err == nil {
		return false
	}
	for _, not := range []error{jetstream.ErrNoStreamResponse, nats.ErrMaxPayload, nats.ErrBadHeaderMsg, nats.ErrReconnectBufExceeded} {
		if errors.Is(err, not) {
			return false
		}
	}
	return true
}
