package cluster

import (
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// Snooze returns an error with which a handler postpones its durable message by d, for example because a rate limit is
// exhausted. Unlike [RetryAfter], it does not use up an attempt and does not count as a failure in metrics or traces, so
// a message can be snoozed indefinitely. The error may be wrapped.
//
// A snoozed message with a [Key] keeps its position, so later messages with that key wait. For a call or an at-most-once
// message, Snooze is an ordinary error. With [SkipIfBusy], a snoozed tick that is not a job is skipped if another tick
// has run in the meantime.
func Snooze(d time.Duration) error { return &outcome.Snoozed{Delay: max(d, 0)} }

// ErrSnoozed tells middleware that a handler has not failed: it has returned [Snooze], or its job is suspended.
// Middleware must return such an error, and may wrap it.
var ErrSnoozed = outcome.ErrSnoozed
