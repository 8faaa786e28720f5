package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/testhook"
	"github.com/catga/catga-go/internal/timers"
)

// A suspended job is only its record and its timer: its own message, delayed in a stream that holds nothing else. The
// arrival of the timer that the record names means that the wait is over.
//
// To end a wait early, a node stores the reason and then looks for the timer. The job stores its timer and then looks
// for a reason. At least one of the two finds both, and fires the timer.

// maxClockSkew is how far past its deadline a wait must be, by this node's clock, to be over although its timer has not
// arrived. This matters only if the timer could not be stored.
const maxClockSkew = time.Minute

var (
	errSuspended = fmt.Errorf("the job is suspended until its wait is over, so return this error from the handler (%w)",
		cluster.ErrSnoozed)
	errNotAJob = errors.New("only a job can wait: start one with jobs.Start, and pass on the context of its handler")
	errInStep  = errors.New("a job cannot wait while a step is running, because suspending would interrupt and repeat the step: " +
		"wait before or after it")
	errOtherGoroutine = errors.New("a job can wait only in the goroutine of its handler, and for one thing at a time: " +
		"use child jobs for concurrent waits")
	errWaitReused = errors.New("the handler has already used the name: give each wait its own name, " +
		"and in a loop, add the number of the iteration")
)

// Sleep suspends a job for d, measured by the clock of the NATS server. Meanwhile the job holds no goroutine, handler
// slot or ordering key, and it survives restarts. If d is not positive, Sleep returns nil immediately.
//
// At first, Sleep returns an error that wraps [cluster.ErrSnoozed], which the handler must return. When the time is up,
// the handler runs again from the beginning and Sleep returns nil. Side effects therefore belong in a [Step]. If the
// handler ignores the error, the job is suspended all the same: its context is canceled, no step runs, and its result
// is discarded.
//
// ctx must be the handler's context or derived from it. The job fails without a retry if Sleep is called while a step
// is running, in another goroutine than the handler's, or twice with the same name.
func Sleep(ctx context.Context, name string, d time.Duration) error {
	return runWait(ctx, typeSleep, name, func(r *run, key string) error {
		if _, done := r.steps.lookUp(sleepPrefix + key); done || d <= 0 {
			return nil
		}
		return r.suspend(&suspension{wait: r.planWait(typeSleep, key, d)})
	})
}

// runWait checks the rules that all waits share, and then calls wait with the stepKey of name.
func runWait(ctx context.Context, t checkpointType, name string, wait func(r *run, key string) error) (err error) {
	switch r, _ := ctx.Value(runKey{}).(*run); {
	case r == nil:
		err = cluster.Permanent(errNotAJob)
	case r.steps.isAnyRunning():
		err = r.stop(cluster.Permanent(describeWait(t, name, errInStep)))
	case !isHandlerGoroutine():
		err = r.stop(cluster.Permanent(describeWait(t, name, errOtherGoroutine)))
	case r.stopReason() != nil:
		err = r.stopReason()
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case len(name) > maxNameBytes:
		err = r.stop(cluster.Permanent(describeWait(t, name, errLongName)))
	case t != typeJob && !r.steps.claim(reservedPrefix+string(t)+" "+stepKey(name)):
		err = r.stop(cluster.Permanent(describeWait(t, name, errWaitReused)))
	default:
		r.steps.reachedWait.Store(true)
		if err = wait(r, stepKey(name)); err != nil {
			err = describeWait(t, name, err)
		}
	}
	return err
}

// maxNameBytes limits the name of a sleep or a signal, which the record holds in several places.
const maxNameBytes = 1 << 10

var errLongName = fmt.Errorf("%w: the name is longer than %d bytes", cluster.ErrTooLarge, maxNameBytes)

func describeWait(t checkpointType, name string, err error) error {
	if t == typeJob {
		return fmt.Errorf("jobs: await jobs: %w", err)
	}
	return fmt.Errorf("jobs: %s %.200s: %w", t, name, err)
}

// callHandler calls h. It exists to mark the handler's goroutine for isHandlerGoroutine.
//
//go:noinline
func callHandler(ctx context.Context, h func(context.Context) (any, error)) (any, error) {
	return h(ctx)
}

// isHandlerGoroutine reports whether callHandler is on the caller's stack. Unlike a goroutine ID, this costs nothing for
// jobs that never wait.
func isHandlerGoroutine() bool {
	marker := reflect.ValueOf(callHandler).Pointer()
	var callers [64]uintptr
	for skip := 0; ; skip += len(callers) {
		n := runtime.Callers(skip, callers[:])
		if slices.ContainsFunc(callers[:n], func(pc uintptr) bool { return runtime.FuncForPC(pc).Entry() == marker }) {
			return true
		}
		if n < len(callers) {
			return false
		}
	}
}

// suspension is the reason why a run ends before its job does.
type suspension struct {
	wait
	// isOver reports whether the wait has ended early. It is nil for a sleep.
	isOver func(context.Context) (bool, error)
}

func (s store) now() time.Time { return testhook.Of(s.node.Conn()).Now() }

// planWait returns a wait that ends after d. If an earlier run has begun the same wait, it keeps its timer and deadline.
func (r *run) planWait(t checkpointType, name string, d time.Duration) wait {
	if w := r.loaded.notes.Wait; w.Type == t && w.Name == name && !r.waitOver {
		return w
	}
	now := r.now().UTC()
	return wait{Type: t, Name: name, Timer: r.generation + "-" + rand.Text()[:generationLength], Since: now, Until: now.Add(min(d, maxDelay))}
}

// isTimerOf reports whether a timer belongs to the job j, as opposed to an earlier job with the same ID.
func isTimerOf(timer string, j *record) bool { return strings.HasPrefix(timer, j.notes.Generation+"-") }

// suspend ends the run, and returns the error for the handler.
func (r *run) suspend(s *suspension) error {
	r.suspension.CompareAndSwap(nil, s)
	return r.stop(errSuspended)
}

// stop decides the outcome of the run, whatever its handler returns later. The first reason counts and is returned,
// except that a misuse replaces a suspension.
func (r *run) stop(reason error) error {
	if !r.stopped.CompareAndSwap(nil, &reason) && errors.Is(r.stopReason(), errSuspended) && !errors.Is(reason, cluster.ErrSnoozed) {
		r.stopped.Store(&reason)
	}
	r.cancel(r.stopReason())
	return r.stopReason()
}

// stopReason returns the result of stop, or nil.
func (r *run) stopReason() error {
	if reason := r.stopped.Load(); reason != nil {
		return *reason
	}
	return nil
}

// completeWait records that the job's wait has run out. It does so before the handler starts, because a new version of
// the handler may suspend the job again before it gets to this wait.
func (r *run) completeWait(ctx context.Context) error {
	switch w := r.loaded.notes.Wait; {
	case !r.waitOver:
	case w.Type == typeSleep:
		if _, done := r.steps.lookUp(sleepPrefix + w.Name); !done {
			return r.saveCheckpoints(ctx, checkpoints{
				Steps:    map[string]json.RawMessage{sleepPrefix + w.Name: json.RawMessage("true")},
				Finished: []checkpoint{{Type: typeSleep, Name: w.Name, At: r.now().UnixMilli(), Since: w.Since.UnixMilli()}},
			})
		}
	case w.Type == typeSignal:
		_, _, err := r.findSignal(ctx, w.Name, true)
		return err
	}
	return nil
}

// applySuspension marks a record as suspended.
func (r *run) applySuspension(j *record, s *suspension) {
	j.State, j.WaitsFor, j.Due = Waiting, fmt.Sprintf("%s %s", s.Type, s.Name), dueAfter(s.Until.Sub(r.now()))
	j.notes.Wait, j.notes.Generation = s.wait, r.generation
}

// requestTimer returns the error that makes package routing store the job's message as the timer of s.
func (r *run) requestTimer(s *suspension) error {
	afterStore := func(ctx context.Context, refusal error) error {
		if refusal != nil {
			return cmp.Or(r.explainRefusedTimer(ctx, refusal), refusal)
		}
		if s.isOver == nil {
			return nil // If the job was canceled meanwhile, its timer is dropped when it is due.
		}
		over, err := s.isOver(ctx)
		if over && err == nil {
			err = r.fireTimer(ctx, s.Timer)
		}
		return err
	}
	return &outcome.Snoozed{Delay: max(s.Until.Sub(r.now()), 0), Timer: s.Timer, AfterStore: afterStore}
}

// explainRefusedTimer shows in Job.Error why the job cannot be suspended.
func (r *run) explainRefusedTimer(ctx context.Context, refusal error) error {
	return r.updateRecord(ctx, r.id, func(j *record) error {
		if j.State != Waiting {
			return errNoChange
		}
		j.Error = truncateError(fmt.Errorf("cannot store the timer of the job: %w", refusal))
		return nil
	})
}

// isRecordIn reports whether the record of a job meets a condition. A negative answer is confirmed with the quorum,
// because a deposed leader could otherwise hide the only reason to wake a job.
func (s store) isRecordIn(ctx context.Context, id string, condition func(*record) bool) (met bool, err error) {
	errNotMet := errors.New("the condition is not met")
	err = s.updateRecord(ctx, id, func(j *record) error {
		if met = condition(j); met {
			return errNoChange
		}
		return errNotMet
	})
	if errors.Is(err, errNotMet) {
		return false, nil
	}
	return met, err
}

func (s store) fireTimer(ctx context.Context, timer string) error {
	ctx, cancel := withRequestTimeout(ctx)
	defer cancel()
	return timers.Fire(ctx, s.node.Conn(), s.names(), timer)
}

// afterEnd finishes the work that follows the end of a job: it wakes the jobs that wait for it, and frees the space of
// its timer and pages. It is idempotent. A failure is only logged, because waiting jobs also poll and space expires.
func (s store) afterEnd(ctx context.Context, j *record) {
	var errs []error
	for _, timer := range j.notes.Waiters {
		errs = append(errs, s.fireTimer(ctx, timer))
	}
	if j.State == Canceled && j.notes.Wait.Timer != "" {
		errs = append(errs, s.fireTimer(ctx, j.notes.Wait.Timer)) // A worker acknowledges the message.
	}
	if j.isFinal() && j.notes.Paged {
		errs = append(errs, s.closePages(ctx, j))
	}
	if err := errors.Join(errs...); err != nil {
		s.node.Config().Log.Warn("cannot clean up after a job; jobs that wait for it may resume late", "id", j.ID, "err", err)
	}
}
