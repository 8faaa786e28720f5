package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/exactjson"
)

var errStepReused = errors.New("this attempt has already used the name: give each step its own name, " +
	"and in a loop, add the ID of the item")

// Step runs f and stores its result as a checkpoint. When the job is retried, on any node, Step returns the stored
// result without calling f, so a payment is not repeated because a later email failed. ctx must be the handler's
// context or derived from it. Steps may run concurrently.
//
// Each step of a job needs its own name, so in a loop the name must include the item. Using a name twice in one attempt
// is an error, unless f failed the first time.
//
// If f fails, nothing is stored. If f succeeds, its result is stored even if ctx has been canceled in the meantime, and
// Step waits up to 5 minutes for NATS to accept it. If the process crashes before then, f runs again, so pass the job
// ID to external systems as an idempotency key.
//
// The result must survive a round trip through JSON (see [Handle]), and must fit in one NATS message (1 MiB by
// default) with 10 KiB to spare. After an unstorable result or a reused name, any error that the handler returns
// fails the job without a retry.
func Step[R any](ctx context.Context, name string, f func(context.Context) (R, error)) (result R, err error) {
	fail := func(err error) (R, error) { return result, fmt.Errorf("jobs: step %.200s: %w", name, err) }
	r, ok := ctx.Value(runKey{}).(*run)
	switch {
	case !ok:
		return fail(errors.New("the context does not belong to a job: pass on the handler's context"))
	case ctx.Err() != nil:
		return fail(context.Cause(ctx))
	case r == nil:
		return f(ctx)
	case r.stopReason() != nil:
		return fail(r.stopReason())
	case int64(len(name)) > r.node.Conn().MaxPayload(): // f would take effect, but could never be recorded.
		return fail(r.steps.forbidRetry(fmt.Errorf("%w: the name has %d bytes", cluster.ErrTooLarge, len(name))))
	}
	key := stepKey(name)
	if !r.steps.claim(key) {
		return fail(r.steps.forbidRetry(errStepReused))
	}
	succeeded := false
	defer func() {
		if !succeeded {
			r.steps.release(key)
		}
	}()
	if data, stored := r.steps.lookUp(key); stored {
		if err := exactjson.Unmarshal(data, &result); err != nil {
			return fail(fmt.Errorf("decode the stored result: %w (a step whose result type changes needs a new name)", err))
		}
		succeeded = true
		return result, nil
	}
	if err := r.claimJob(ctx); err != nil {
		return fail(err)
	}
	r.steps.running.Add(1)
	defer r.steps.running.Add(-1)
	if result, err = f(ctx); err != nil {
		return result, err
	}
	succeeded = true
	data, err := exactjson.MarshalReadable(result, r.warnSkipped)
	if err != nil {
		return fail(r.steps.forbidRetry(fmt.Errorf("encode the result: %w", err)))
	}
	if err := r.saveStep(ctx, key, data); err != nil {
		return fail(err)
	}
	return result, nil
}

// stepKey returns the key of a step in record.Steps. A name is quoted if it is not valid UTF-8, which JSON would
// alter, or if it could be mistaken for one of this package's keys.
func stepKey(name string) string {
	reserved := name == notesKey || strings.HasPrefix(name, sleepPrefix) || strings.HasPrefix(name, outcomePrefix) ||
		strings.HasPrefix(name, signalPrefix)
	if utf8.ValidString(name) && !reserved {
		return name
	}
	return strconv.Quote(name)
}

// saveStep stores the result of a step, even if ctx is canceled.
func (r *run) saveStep(ctx context.Context, key string, data json.RawMessage) error {
	err := r.saveCheckpoints(ctx, checkpoints{
		Steps:    map[string]json.RawMessage{key: data},
		Finished: []checkpoint{{Type: typeStep, Name: key, At: r.now().UnixMilli(), Attempt: r.attempt}},
	})
	if errors.Is(err, cluster.ErrTooLarge) {
		return r.steps.forbidRetry(err)
	}
	return err
}

// stepTracker tracks the steps of one attempt.
type stepTracker struct {
	running     atomic.Int32 // the number of step functions that are executing
	reachedWait atomic.Bool  // whether the handler has called a function that can suspend the job

	mu      sync.Mutex
	results map[string]json.RawMessage // the stored results of this and earlier runs
	claimed map[string]bool            // the steps that are running or have succeeded
	noRetry bool                       // whether a retry would repeat side effects only to fail in the same way
}

func (t *stepTracker) isAnyRunning() bool { return t.running.Load() > 0 }

func (t *stepTracker) lookUp(key string) (data json.RawMessage, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	data, ok = t.results[key]
	return data, ok
}

func (t *stepTracker) addResults(more map[string]json.RawMessage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(t.results, more)
}

// claim reserves the name of a step, and reports whether it was free.
func (t *stepTracker) claim(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.claimed[key] {
		return false
	}
	if t.claimed == nil {
		t.claimed = map[string]bool{}
	}
	t.claimed[key] = true
	return true
}

// release frees the name of a step that has failed, so that the handler can try it again.
func (t *stepTracker) release(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.claimed, key)
}

// forbidRetry marks err as permanent. The tracker remembers this too, because the handler may return another error that
// does not wrap err.
func (t *stepTracker) forbidRetry(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noRetry = true
	return cluster.Permanent(err)
}

func (t *stepTracker) isRetryForbidden() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.noRetry
}
