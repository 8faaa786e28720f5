package routing

import (
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// The outcomes of a failed send or call. The returned error wraps one of these together with a cause.
var (
	// ErrNotDelivered means that nothing was stored and that no handler ran or will run. Retrying is safe.
	ErrNotDelivered = outcome.ErrNotDelivered
	// ErrUnknown means that the message may or may not have arrived. A durable message can be sent again with the same
	// ID, which deduplicates it.
	ErrUnknown = outcome.ErrUnknown
)

// The causes of a failed operation.
var (
	// ErrNoMember means that the target node is not a member, or that no node with a handler matches the selector.
	ErrNoMember = outcome.ErrNoMember
	// ErrNoHandler means that the target node does not handle the kind, or that no node does.
	ErrNoHandler = outcome.ErrNoHandler
	// ErrSelector means that the expression passed to Where is invalid.
	ErrSelector = outcome.ErrSelector
	// ErrTooLarge means that a message exceeds the size limit of NATS.
	ErrTooLarge = outcome.ErrTooLarge
	// ErrFull means that the stream, or the mailbox of the target node, has reached its limit.
	ErrFull = outcome.ErrFull
	// ErrBusy means that the node is at its concurrency limit for calls of the kind, or has paused the kind.
	ErrBusy = outcome.ErrBusy
	// ErrLeaving means that the node is shutting down gracefully.
	ErrLeaving = outcome.ErrLeaving
	// ErrNotJoined means that Open has not been called.
	ErrNotJoined = outcome.ErrNotJoined
	// ErrClosed means that the Router is closed.
	ErrClosed = outcome.ErrClosed
)

// Errors that are returned without an outcome.
var (
	// ErrDuplicate means that a message with the same ID, kind and target was stored within the deduplication window.
	ErrDuplicate = outcome.ErrDuplicate
	// ErrNotDelayed means that Cancel found no pending delayed message with the ID.
	ErrNotDelayed = outcome.ErrNotDelayed
	// ErrSchedule means that the name, spec or time zone of a schedule is invalid.
	ErrSchedule = outcome.ErrSchedule
	// ErrNoSchedule means that no schedule has the given name.
	ErrNoSchedule = outcome.ErrNoSchedule
	// ErrNoDeadLetter means that no dead letter has the given sequence number.
	ErrNoDeadLetter = outcome.ErrNoDeadLetter
)

// HandlerError is the error of a call whose handler ran and failed. A handler returns one to choose the code and
// message that the caller sees; any other error arrives with code 500 and its text. It is an alias of
// [outcome.HandlerError]:
//
//	type HandlerError struct {
//		Node    string // node on which the handler ran; filled in for the caller
//		Kind    string // kind of the request; filled in for the caller
//		Code    int    // HTTP-style status code; 500 unless the handler chose another
//		Message string // error text of the handler
//	}
//
//	func (e *HandlerError) Error() string
type HandlerError = outcome.HandlerError

// Permanent marks err as non-retryable: when a handler returns it, the message becomes a dead letter immediately. The
// Permanent function of github.com/cenkalti/backoff/v4 has the same effect. Permanent(nil) is nil.
func Permanent(err error) error { return backoff.Permanent(err) }

// RetryAfter wraps err so that the next attempt runs after d instead of after the backoff of the [RetryPolicy]. The
// failure uses up an attempt like any other. RetryAfter(d, nil) is nil.
func RetryAfter(d time.Duration, err error) error { return handler.RetryAfter(d, err) }

// invalidInput returns the error for a message that can never be sent as it is.
func invalidInput(reason error) error { return outcome.NotDelivered(outcome.Invalid(reason)) }

// opError prefixes a non-nil error with the name of the operation that failed.
func opError(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", op, err)
}
