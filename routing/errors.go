package routing

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// RetryAfter implements RetryAfter of package cluster.
func RetryAfter(d time.Duration, err error) error { return handler.RetryAfter(d, err) }

// RetryDelayOf returns the delay of an error that wraps a result of [RetryAfter].
func RetryDelayOf(err error) (delay time.Duration, ok bool) { return handler.RetryDelayOf(err) }

// invalidInput returns the error for a message that can never be sent as it is.
func invalidInput(reason error) error { return outcome.NotDelivered(outcome.Invalid(reason)) }

// opError prefixes a non-nil error with the name of the operation that failed.
func opError(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", op, err)
}
