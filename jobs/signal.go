package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/exactjson"
	"github.com/catga/catga-go/internal/outcome"
)

// ErrTimeout means that a job has stopped waiting for a signal. If a handler returns it, the job fails with code 408 and
// is not retried.
var ErrTimeout error = &cluster.HandlerError{Code: http.StatusRequestTimeout, Message: "timed out waiting for the signal"}

// AwaitSignal returns the value that [Signal] has sent to the job under the given name, even if it was sent before the
// call. If there is none yet, the job is suspended, and the rules of [Sleep] apply.
//
// After the timeout, the error wraps [ErrTimeout]. A timeout that is not positive expires immediately; to wait without
// a limit, pass math.MaxInt64. Every later run of the handler gets the same value or the same timeout.
func AwaitSignal[T any](ctx context.Context, name string, timeout time.Duration) (value T, err error) {
	err = runWait(ctx, typeSignal, name, func(r *run, key string) error {
		s, ok, err := r.findSignal(ctx, key, timeout <= 0)
		switch {
		case err != nil:
			return err
		case !ok:
			return r.suspend(&suspension{wait: r.planWait(typeSignal, key, timeout), isOver: func(ctx context.Context) (bool, error) {
				return r.isRecordIn(ctx, r.id, func(j *record) bool {
					_, arrived := j.notes.Signals[key]
					return arrived || j.isFinal()
				})
			}})
		case s.TimedOut:
			return ErrTimeout
		}
		if err := exactjson.Unmarshal(s.Value, &value); err != nil {
			return cluster.Permanent(fmt.Errorf("the value does not match the type that the handler expects: %w", err))
		}
		return nil
	})
	return value, err
}

// findSignal returns the outcome of a signal, if it has one. If giveUp is set, a missing signal times out. The
// compare-and-swap on the record decides between that timeout and a signal that arrives at the same moment.
func (r *run) findSignal(ctx context.Context, key string, giveUp bool) (s signal, ok bool, err error) {
	if err := r.lockRecord(ctx); err != nil {
		return s, false, err
	}
	defer r.unlockRecord()
	if _, ok := r.job.notes.Signals[key]; !ok && giveUp {
		err = r.writeChange(ctx, func(j *record) {
			if _, arrived := j.notes.Signals[key]; !arrived {
				j.addSignal(key, signal{TimedOut: true, At: r.now().UnixMilli()})
			}
		})
	}
	s, ok = r.job.notes.Signals[key]
	return s, ok, err
}

func (j *record) addSignal(key string, s signal) {
	if j.isAwaiting(key) {
		s.Since = j.notes.Wait.Since.UnixMilli()
	}
	j.notes.Signals = withEntry(j.notes.Signals, key, s)
}

func (j *record) isAwaiting(signalKey string) bool {
	return j.notes.Wait.Type == typeSignal && j.notes.Wait.Name == signalKey
}

// Signal sends a value to a job, from any node. If it returns nil, [AwaitSignal] with the same name returns that value,
// whether the job is already waiting or gets there later. Signal is idempotent. After an error other than those below,
// call it again, or the job may not notice the value before its timeout.
//
// A job receives one signal per name, which can have up to 1 KiB. The value is stored as JSON (see [Handle]), in the
// job's record, so all signals of a job together must fit in one NATS message (1 MiB by default).
//
// The error wraps [ErrTimeout] if the job has stopped waiting for the signal, [cluster.ErrDuplicate] if a different
// value came first, [ErrEnded] if the job cannot run again, [ErrNotFound] if no job has this ID, and
// [cluster.ErrTooLarge] if the name or the value does not fit.
func Signal(ctx context.Context, n *cluster.Node, id, name string, value any) error {
	s := store{n}
	if err := s.applyToActiveRun(ctx, id, func(id string) error { return s.sendSignal(ctx, id, name, value) }); err != nil {
		return describeWait(typeSignal, name, err)
	}
	return nil
}

func (s store) sendSignal(ctx context.Context, id, name string, value any) error {
	if len(name) > maxNameBytes {
		return errLongName
	}
	data, err := exactjson.Marshal(value, exactjson.WarnSkipped(s.node.Config().Log))
	if err != nil {
		return outcome.Invalid(fmt.Errorf("encode the value: %w", err))
	}
	key, digest, timer := stepKey(name), digestBytes(data), ""
	err = s.updateRecord(ctx, id, func(j *record) error {
		// A job that begins this wait later finds the signal itself.
		if timer = ""; j.isAwaiting(key) && !j.isFinal() {
			timer = j.notes.Wait.Timer
		}
		switch first, exists := j.notes.Signals[key]; {
		case j.State == "", j.Deleted, j.isPointer():
			return ErrNotFound
		case first.TimedOut:
			return ErrTimeout
		case first.Digest == digest:
			return errNoChange
		case exists:
			return fmt.Errorf("the job has already received a different value: %w", cluster.ErrDuplicate)
		case j.isFinal():
			return ErrEnded
		}
		j.addSignal(key, signal{Value: data, Digest: digest, At: s.now().UnixMilli()})
		encoded, err := encodeRecord(*j)
		if limit := s.node.Conn().MaxPayload(); err == nil && int64(len(encoded))+min(recordReserve, limit/4) > limit {
			return fmt.Errorf("%w: the signals of a job share %d bytes with its first steps: send a reference to the data",
				cluster.ErrTooLarge, limit)
		}
		return err
	})
	// The sender of the first value may have failed before it woke the job.
	if timer != "" && (err == nil || errors.Is(err, cluster.ErrDuplicate)) {
		if err := s.fireTimer(ctx, timer); err != nil {
			return outcome.Unknown(fmt.Errorf("wake the job: %w", err))
		}
	}
	return err
}
