package jobs

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/encoding/jsonshape"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// ErrTimeout means that a job has stopped waiting for a signal, or in [AwaitAny]. If a handler returns it, the job fails with code 408 and
// is not retried. Callers of [Result] must check for that code, because their error does not match ErrTimeout.
var ErrTimeout = jobrecord.ErrTimeout

// AwaitSignal returns the value that [Signal] has sent to the job under the given name, even if it was sent before the
// call. If there is none yet, the job is suspended, and the rules of [Sleep] apply.
//
// After the timeout, the error wraps [ErrTimeout]. A timeout that is not positive expires immediately; to wait without
// a limit, pass math.MaxInt64. Every later run of the handler gets the same value or the same timeout.
//
// A value that cannot be decoded as a T does not end the wait. [Job.Error] then says so, and Signal accepts another one.
func AwaitSignal[T any](ctx context.Context, name string, timeout time.Duration) (value T, err error) {
	err = runWait(ctx, jobrecord.TypeSignal, name, func(ctx context.Context, r *run, key string) error {
		return r.awaitSignal(ctx, key, timeout, reflect.TypeFor[T](), func(data []byte) error {
			var decoded T
			err := exactjson.Unmarshal(data, &decoded)
			if err == nil {
				value = decoded
			}
			return err
		})
	})
	if err != nil {
		return *new(T), err
	}
	return value, nil
}

// awaitSignal returns nil once decode has accepted the value of a signal.
func (r *run) awaitSignal(ctx context.Context, key string, timeout time.Duration, t reflect.Type, decode func([]byte) error) error {
	for {
		s, arrived := r.writer.currentRecord().Notes.Signals[key]
		if s.TimedOut {
			r.traceWaitEnd(ctx, jobrecord.TypeSignal, key, outcomeTimeout)
			return ErrTimeout
		}
		mismatch := ""
		if arrived {
			mismatch = describeMismatch(decode(s.Value))
		}
		var err error
		switch w := r.waits.planSignalWait(key, timeout, r.now()); {
		case mismatch != s.Mismatch:
			err = r.judgeSignal(ctx, key, s, mismatch)
		case arrived && mismatch == "":
			r.traceWaitEnd(ctx, jobrecord.TypeSignal, key, outcomeReceived)
			return r.writer.takeSignal(ctx, key)
		case r.control.refuseForward() != nil:
			return r.control.refuseForward()
		case w.Until.After(r.now()) && !r.waits.hasRunOut(w):
			w.Shape = jsonshape.Describe(t)
			e := jobrecord.Suspend{Wait: w}
			if arrived {
				e.Error = jobrecord.ExplainMismatch(key, mismatch)
			}
			return r.suspend(e)
		default:
			err = r.writer.save(ctx, jobrecord.Save{Then: jobrecord.TimeOut{Key: key}})
		}
		if err != nil {
			return r.control.stopUnlessCanceled(err)
		}
	}
}

func describeMismatch(err error) string {
	if err == nil {
		return ""
	}
	return jobrecord.Truncate(err.Error(), maxNoteBytes)
}

// judgeSignal stores whether the handler can decode the value of a signal. mismatch is empty if it can.
func (r *run) judgeSignal(ctx context.Context, key string, s jobrecord.SignalOutcome, mismatch string) error {
	if mismatch != "" {
		r.node.Config().Log.Warn("the value of a signal does not match the type that the handler expects; the job waits for another one",
			"id", r.id, "kind", r.begin.Kind, "signal", key, "err", mismatch)
	}
	return r.writer.save(ctx, jobrecord.Save{Then: jobrecord.Judge{Key: key, Digest: s.Digest, Mismatch: mismatch}})
}

// Signal sends a value to a job, from any node. If it returns nil, [AwaitSignal] with the same name returns that value,
// whether the job is already waiting or gets there later. Signal is idempotent until the job continues or restarts. After
// an error other than those below, call it again.
//
// If the job ends without receiving the signal, its timeline says so, and so does a warning unless the job was canceled.
//
// A signal that misses the deadline of an [AwaitAny] is kept, because the handler may wait for it again. Signal then returns
// nil once the job has received it or is suspended in a later wait, such as the [Sleep] of a loop, and [ErrTimeout] once the
// job has ended without it. If none of that happens within 5 seconds, the error wraps [cluster.ErrUnknown]. After the end
// of the job, a call with the same value reports whether it was received. AwaitSignal refuses every late signal.
//
// A job receives one signal per name, and a name can be up to 1 KiB long. The value is stored as JSON (see [Handle]),
// in the job's record, so all signals of a job together must fit in one NATS message (1 MiB by default).
//
// The error wraps [ErrTimeout] if the deadline of the wait has passed, [cluster.ErrDuplicate] if a different
// value came first, [ErrEnded] if the job cannot run again, [ErrNotFound] if no job has this ID, and
// [cluster.ErrTooLarge] if the name or the value does not fit.
func Signal(ctx context.Context, n *cluster.Node, id, name string, value any) error {
	if err := storeOf(n).signalJob(ctx, id, name, value); err != nil {
		return describeWait(jobrecord.TypeSignal, name, err)
	}
	return nil
}

func (s *store) signalJob(ctx context.Context, id, name string, value any) error {
	if len(name) > maxNameBytes {
		return errLongName
	}
	data, err := exactjson.Marshal(value, exactjson.WarnSkipped(s.node.Config().Log))
	if err != nil {
		return outcome.Invalid(fmt.Errorf("encode the value: %w", err))
	}
	e := jobrecord.Signal{Key: stepKey(name), Value: data, Digest: digestBytes(data), MaxBytes: int(s.node.Conn().MaxPayload())}
	send := func(id string) error {
		c, err := s.records.Update(ctx, id, e)
		if err != nil {
			return err
		}
		return s.awaitReceipt(ctx, c.After, e)
	}
	return s.applyToJob(ctx, id, send, func(runs jobrecord.Series) error {
		id, err := s.chooseSignaledRun(ctx, runs, e.Key)
		if err != nil {
			return err
		}
		return send(id)
	})
}

// chooseSignaledRun returns the current run of a series or, if that has ended, the latest one.
func (s *store) chooseSignaledRun(ctx context.Context, runs jobrecord.Series, key string) (string, error) {
	current, err := s.readRun(ctx, runs.Current)
	if err != nil || !current.IsActive() {
		return runs.LatestRun(), err
	}
	if received, ok := current.Notes.Signals[key]; !ok || received.Mismatch != "" {
		return current.ID, nil
	}
	// The call may repeat the signal of the current run, or be meant for the next one. Either guess could be harmful.
	next, err := s.readRun(ctx, runs.Next)
	if err == nil && next.IsActive() {
		err = fmt.Errorf("the current run already has this signal, and another run is waiting: to signal that one, "+
			"use its ID %.200s: %w", next.ID, cluster.ErrDuplicate)
	}
	return current.ID, err
}
