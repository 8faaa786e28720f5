// Package jobrun is the contract between a job and the delivery that runs its handler. What happens to a message outside
// of its handler goes through jobstore.Reporter.
package jobrun

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// Origin is what a handler needs to know about its message beyond the API of package routing.
type Origin struct {
	Incarnation string       // of the job, or empty for a plain message
	Replayed    bool         // whether the message has just been a dead letter
	Replay      *wire.Replay // nil unless it has ever been one
	TimerDue    time.Time    // see wire.HeaderTimerDue; zero without that header
}

// Caller identifies one call of a handler to the jobs that it starts.
type Caller struct {
	// Message is the same in every delivery of a message to a handler, and Delivery differs between them.
	Message, Delivery string
	// Repeats holds the digest with which this call has repeated the start of an earlier one, by job ID.
	Repeats sync.Map
}

// Run is routing's side of one call of a handler.
type Run interface {
	// Origin describes the message.
	Origin() Origin
	// Caller identifies this call of the handler. It is nil unless the message is durable, because no other is redelivered.
	Caller() *Caller
	// TakeRecord returns the entry of the job's record that was read along with those of other messages. It returns false
	// if there is none, if it is no longer recent, and after the first call.
	TakeRecord() (read.Message, bool)
	// Yield offers the handler slot to the next message, because all that remains is to store an outcome. size is about how
	// many bytes stay in memory until then, besides the message. If Yield returns true, the caller must not call the user's
	// function again. The message is acknowledged only after its handler has returned in either case.
	Yield(size int) bool
	// Defer lets a handler that has yielded its slot return before its outcome is stored, and reports whether that is
	// possible. If so, store is called after the handler has returned. The message stays in flight until store has led to
	// one call of complete, with the handler's final error.
	Defer(store func(complete func(error))) bool
	// BeginOutcome and EndOutcome enclose the write of a job's outcome. isLost says that the job has to run again.
	BeginOutcome()
	EndOutcome(isLost bool)
	// HasBacklog reports whether so many messages wait for a slot that throughput matters more than latency.
	HasBacklog() bool
	// BeginPreparation and EndPreparation enclose the requests that precede the user's function, during which a pause can still
	// postpone the message. If that function never runs, the preparation ends once the message has been settled.
	BeginPreparation()
	EndPreparation()
	// IsKindPaused reports whether the kind has been paused since the message got its handler slot.
	IsKindPaused() bool
	// ReportSkip says that the user's function has not run, so that the message gets its rate token back.
	ReportSkip()
	// PlanRetry returns the backoff that follows if the handler returns err, or false if no retry would follow. It fixes the
	// jitter, so that the job's record can say when the next attempt is due.
	PlanRetry(err error) (backoff time.Duration, ok bool)
	// PauseTimeout stops the clock of the handler's timeout until the first call of resume.
	PauseTimeout() (resume func())
	// ExplainTimeout adds the time limit of the kind to a failure that has occurred after that limit. err may be nil.
	ExplainTimeout(err error) error
}

// ErrNotOwnMessage is the result of the first dead-letter hook for a message that only shares the ID of a job. The dead letter
// is stored without calling the other hooks, which could otherwise compensate for a job that has succeeded.
var ErrNotOwnMessage = errors.New("the message does not belong to the job with its ID")

// RunKey is the context key of a [Run].
type RunKey struct{}

// RunOf returns the run whose handler got ctx. If a middleware has replaced the context, the result does nothing.
func RunOf(ctx context.Context) Run {
	if r, ok := ctx.Value(RunKey{}).(Run); ok {
		return r
	}
	return detached{}
}

type detached struct{}

func (detached) Origin() Origin                   { return Origin{} }
func (detached) Caller() *Caller                  { return nil }
func (detached) ExplainTimeout(err error) error   { return err }
func (detached) TakeRecord() (read.Message, bool) { return read.Message{}, false }
func (detached) Defer(func(func(error))) bool     { return false }
func (detached) Yield(int) bool                   { return false }
func (detached) BeginOutcome()                    {}
func (detached) EndOutcome(bool)                  {}
func (detached) HasBacklog() bool                 { return false }
func (detached) BeginPreparation()                {}
func (detached) EndPreparation()                  {}
func (detached) IsKindPaused() bool               { return false }
func (detached) ReportSkip()                      {}
func (detached) PauseTimeout() func()             { return func() {} }

func (detached) PlanRetry(error) (time.Duration, bool) { return 0, false }

// maxWait limits one wait for NATS. It is long so that an outage does not repeat work whose result is not stored yet.
const maxWait = 5 * time.Minute

// ErrWaitedTooLong is the cause of a context of [WaitForNATS] that has expired. It is a snooze, so an error that wraps it
// uses up no attempt.
var ErrWaitedTooLong = fmt.Errorf("gave up waiting for NATS, so the message is %w", &outcome.Snoozed{Delay: time.Second})

// WaitForNATS returns the context for requests that Catga makes on its own behalf during the run of a handler. The
// handler's timeout is paused until the first call of done.
func WaitForNATS(ctx context.Context) (_ context.Context, done func()) {
	resume := RunOf(ctx).PauseTimeout()
	ctx, cancel := context.WithTimeoutCause(withoutDeadline{ctx}, maxWait, ErrWaitedTooLong)
	return ctx, func() {
		cancel()
		resume()
	}
}

// Suspension is the error of a handler whose job is suspended. The message is stored as a timer, unless that exists. It
// releases its ordering key, and returns with its attempt count reset.
type Suspension struct {
	outcome.Snoozed
	Timer string // the name of the timer
	// AfterStore is called with the result of storing the timer, before the message is acknowledged. If it returns an
	// error, the handler runs again.
	AfterStore func(ctx context.Context, refusal error) error
}

// Unwrap makes a suspension a snooze for middleware and metrics.
func (s *Suspension) Unwrap() error { return &s.Snoozed }

// AsSuspension returns the [Suspension] that err wraps, or nil.
func AsSuspension(err error) *Suspension {
	s, _ := errors.AsType[*Suspension](err)
	return s
}

// withoutDeadline hides a deadline that may be paused. A context with a later one would rely on it, and never time out.
type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
