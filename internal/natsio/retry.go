package natsio

import (
	"context"
	"errors"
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
	// maxOperationDelay caps the pause under [ManyRequests].
	maxOperationDelay = time.Second
)

// Retry repeats a request while it fails with a transient error, such as during a server restart or a leader election. It
// gives up when ctx is done, or after 30 s if ctx has no deadline. Each attempt has the timeout of [WithIdleTimeout].
//
// The [Pacer] of nc slows the retries, unless ctx is [Unpaced]. Pass a nil connection for a request to another node,
// whose failure says nothing about NATS. At most one option applies.
func Retry(ctx context.Context, nc *nats.Conn, request func(context.Context) error, option ...RetryOption) error {
	var o RetryOption
	if len(option) > 0 {
		o = option[0]
	}

	_, hasDeadline := ctx.Deadline()
	began := time.Now()
	attempts := attempts{RetryOption: o, timeout: RequestTimeout}
	retries := Retries{First: RetryDelay, Max: RetryDelay, attemptAt: began}
	if o.isOperation {
		retries.Max = maxOperationDelay
	}

	for {
		next, err := attempts.run(ctx, request)
		if next == finish {
			return err
		}

		if nc != nil {
			retries.Pacer = PacerOf(nc) // A request that succeeds does not pay for this lookup.
		}
		if next == retryNow {
			retries.attemptAt = time.Now()
		} else if !retries.waitAtLeast(ctx, attempts.minDelay(ctx)) {
			return AddContextError(ctx, err)
		}

		if !hasDeadline && time.Since(began) > defaultRetryTimeout {
			return err
		}
	}
}

// RetryOption adapts [Retry] to a request for which the default does not work.
type RetryOption struct {
	growsTimeout bool
	isOperation  bool
	watcher      WriteWatcher
	subject      string
}

// LargeReply doubles the timeout after each attempt that times out.
func LargeReply() RetryOption { return RetryOption{growsTimeout: true} }

// ManyRequests is for an operation whose requests have their own timeouts. Its attempts have none, and back off
// exponentially. See also [FailFast].
func ManyRequests() RetryOption { return RetryOption{isOperation: true} }

// WatchedWrite repeats a write to subject as soon as w aborts it.
func WatchedWrite(w WriteWatcher, subject string) RetryOption {
	return RetryOption{watcher: w, subject: subject}
}

// WriteWatcher tracks pending writes, and aborts those that it knows to be lost.
type WriteWatcher interface {
	AddWrite(ctx context.Context, abort context.CancelFunc, subject string) (id uint64)
	RemoveWrite(id uint64)
	// RetryDelay returns the least delay before a failed write is sent again.
	RetryDelay(ctx context.Context) time.Duration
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
