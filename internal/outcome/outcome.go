// Package outcome defines the errors that several packages share, so that errors.Is matches them no matter which
// package returned them. The public packages re-export and document them. It also maps errors to HTTP status codes.
package outcome

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// The outcomes of a failed send or call. The returned error wraps one of these together with a cause.
var (
	// ErrNotDelivered means that nothing was stored and that no handler ran or will run.
	ErrNotDelivered = errors.New("not delivered")
	// ErrUnknown means that the message may or may not have arrived.
	ErrUnknown = errors.New("outcome unknown")
)

// The causes of a failed operation.
var (
	ErrNoMember  = errors.New("no such member")
	ErrNoHandler = errors.New("no handler")
	ErrSelector  = WithStatus(http.StatusBadRequest, "invalid selector")
	ErrTooLarge  = WithStatus(http.StatusRequestEntityTooLarge, "too large")
	ErrFull      = errors.New("the stream is full")
	ErrBusy      = errors.New("the node is busy")
	ErrGone      = errors.New("the node is gone")
	ErrLeaving   = errors.New("the node is leaving")
	ErrNotJoined = errors.New("the node has not joined")
	ErrJoined    = errors.New("the node has already joined")
	ErrClosed    = errors.New("the node is closed")
)

// Errors that are returned without an outcome.
var (
	// ErrDuplicate means that a message with the same ID, kind and target was stored within the deduplication window.
	ErrDuplicate = WithStatus(http.StatusConflict, "a message with this id is already stored")
	// ErrNotDelayed means that no delayed message with the ID is pending.
	ErrNotDelayed = WithStatus(http.StatusNotFound, "no delayed message with this id")
	// ErrSchedule means that the name, spec or time zone of a schedule is invalid.
	ErrSchedule = WithStatus(http.StatusBadRequest, "invalid schedule")
	// ErrNoSchedule means that no schedule has the given name.
	ErrNoSchedule = WithStatus(http.StatusNotFound, "no such schedule")
	// ErrNoDeadLetter means that no dead letter has the given sequence number.
	ErrNoDeadLetter = WithStatus(http.StatusNotFound, "no such dead letter")
	// ErrRemoved means that a follower fell behind the retention limit of its topic and may have missed messages.
	ErrRemoved = errors.New("messages may have been removed before they were read")
)

// NotDelivered wraps reason in ErrNotDelivered. An error that already has an outcome is returned unchanged.
func NotDelivered(reason error) error { return wrapOutcome(ErrNotDelivered, reason) }

// Unknown wraps reason in ErrUnknown. An error that already has an outcome is returned unchanged.
func Unknown(reason error) error { return wrapOutcome(ErrUnknown, reason) }

func wrapOutcome(outcome, reason error) error {
	if hasOutcome(reason) {
		return reason
	}
	return fmt.Errorf("%w: %w", outcome, reason)
}

// Ended returns an error that wraps both the error and the cause of a done context.
//
// An errgroup cancels its other operations with the error of the first one that fails. The outcome of that operation
// says nothing about the others, so a cause that has an outcome contributes only its text.
func Ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case hasOutcome(cause):
		return fmt.Errorf("%w: %v", err, cause) //nolint:errorlint // the outcome of the cause must not match
	case errors.Is(cause, err):
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// hasOutcome reports whether err already states what happened to a message.
func hasOutcome(err error) bool {
	_, answered := errors.AsType[*HandlerError](err)
	return answered || errors.Is(err, ErrNotDelivered) || errors.Is(err, ErrUnknown) || errors.Is(err, ErrDuplicate)
}

// HandlerError is the error of a call whose handler ran and failed.
type HandlerError struct {
	Node    string // node on which the handler ran; filled in for the caller
	Kind    string // kind of the request; filled in for the caller
	Code    int    // HTTP-style status code; 500 unless the handler chose another
	Message string // error text of the handler
}

// Error returns the handler's message. On the caller's side, it also includes the kind, the node and the code.
func (e *HandlerError) Error() string {
	if e.Node == "" {
		return e.Message
	}
	return fmt.Sprintf("handler of %s at node %s: %s (code %d)", e.Kind, e.Node, e.Message, e.Code)
}

// OneLine returns the text of err as a single line of at most 1 KiB, which is safe to use as a header value.
func OneLine(err error) string {
	text := strings.Join(strings.FieldsFunc(err.Error(), func(c rune) bool { return c <= ' ' || c == 0x7f }), " ")
	return strings.ToValidUTF8(text[:min(len(text), 1<<10)], "")
}

// Ignore returns err unless it wraps one of the others.
func Ignore(err error, ignored ...error) error {
	for _, target := range ignored {
		if errors.Is(err, target) {
			return nil
		}
	}
	return err
}
