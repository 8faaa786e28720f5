package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

// maxCases limits the cases of one wait, which its record lists.
const maxCases = 1000

// Case is one of the things that [AwaitAny] waits for. [OnSignal], [OnPush] and [OnJob] return one.
type Case struct {
	source source
	name   string
	target any // the pointer that receives the value, or nil
}

// source says what makes a case ready. Its values are stored.
type source string

const (
	sourceSignal source = "signal"
	sourcePush   source = "push"
	sourceJob    source = "job"
)

// OnSignal is the case that [Signal] has sent a value under the given name. If the case wins, the value is decoded into
// the pointer value, which may be nil. A value of the wrong type is treated as described for [AwaitSignal].
func OnSignal(name string, value any) Case { return Case{sourceSignal, name, value} }

// OnPush is the case that the queue with the given name has a value: see [Push]. If the case wins, its oldest value is
// removed and decoded into the pointer value, which may be nil.
//
// A value that cannot be decoded fails the attempt, because a worker with newer code may be able to receive it. After the
// last retry, it becomes a dead letter of the job's kind, and the job continues with the next value and new attempts.
// Replaying that dead letter pushes the value again, as long as the job has not ended.
//
// If the wait also lists a signal, it first receives the values that were pushed before that signal was sent.
func OnPush(name string, value any) Case { return Case{sourcePush, name, value} }

// OnJob is the case that another job has ended, as described for [AwaitJobs]. If the case wins, [Result] returns that job's
// outcome immediately. Use it in a loop to keep a sliding window of children running.
func OnJob(id string) Case { return Case{source: sourceJob, name: id} }

// key returns the form in which the name of the case is stored.
func (c Case) key() string {
	if c.source == sourceJob {
		return c.name
	}
	return stepKey(c.name)
}

// id identifies the case, whatever its position is.
func (c Case) id() string {
	if c.source == sourceJob {
		return string(c.source) + " " + stepKey(c.name)
	}
	return string(c.source) + " " + c.key()
}

// decode decodes a value, and assigns it to the target if assign is set and that has worked.
func (c Case) decode(data []byte, assign bool) error {
	if c.target == nil {
		return nil
	}
	target := reflect.ValueOf(c.target).Elem()
	decoded := reflect.New(target.Type())
	err := exactjson.Unmarshal(data, decoded.Interface())
	if err == nil && assign {
		target.Set(decoded.Elem())
	}
	return err
}

// decision is the stored outcome of a wait, or of a pushed value that was skipped.
type decision struct {
	// Case is the ID of the case that has won, or empty after a timeout.
	Case string `json:"case,omitempty"`
	// Received is how many values of its queue have been taken, and Value is the last of those.
	Received int             `json:"received,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
}

// AwaitAny waits for the first of several cases, and returns its index. If none is ready yet, the job is suspended, and
// the rules of [Sleep] apply. Of several cases that are ready, the one that became ready first wins. It is consumed: a
// signal or a job wins only once, even if later waits list it again. The other cases stay as they are.
//
// If no case was ready by the timeout, the error wraps [ErrTimeout]. A timeout that is not positive expires immediately;
// to wait without a limit, pass math.MaxInt64. With an error, the index is -1.
//
// Every later run of the handler gets the same case, matched by its name, and the same value. In a loop, add the number
// of the iteration to the name of the wait. A wait can have up to 1,000 cases.
func AwaitAny(ctx context.Context, name string, timeout time.Duration, cases ...Case) (index int, err error) {
	err = runWait(ctx, jobrecord.TypeAny, name, func(ctx context.Context, r *run, key string) error {
		if err := r.waits.checkCases(r.id, cases); err != nil {
			return r.control.stop(cluster.Permanent(describeWait(jobrecord.TypeAny, name, err)))
		}
		d, err := r.loadDecision(ctx, key, timeout, cases)
		if err == nil {
			index, err = r.applyDecision(ctx, d, cases)
		}
		return err
	})
	if err != nil {
		return -1, err
	}
	return index, nil
}

// checkCases returns an error if the job with the given ID cannot wait for the cases.
func (t *waitTracker) checkCases(id string, cases []Case) error {
	if len(cases) == 0 || len(cases) > maxCases {
		return fmt.Errorf("the wait has %d cases: pass 1 to %d", len(cases), maxCases)
	}
	listed := make(map[string]bool, len(cases))
	for i, c := range cases {
		switch target := reflect.ValueOf(c.target); {
		case c.source == "":
			return fmt.Errorf("case %d is empty: use OnSignal, OnPush or OnJob", i)
		case c.source != sourceJob && len(c.name) > maxNameBytes:
			return fmt.Errorf("case %d: %w", i, errLongName)
		case c.target != nil && (target.Kind() != reflect.Pointer || target.IsNil()):
			return fmt.Errorf("case %.200s has a %T: pass a pointer to the variable that receives the value", c.id(), c.target)
		case c.source == sourceJob && c.name == id:
			return errors.New("a job cannot wait for itself")
		case listed[c.id()]:
			return fmt.Errorf("case %.200s is listed twice", c.id())
		}
		listed[c.id()] = true
	}
	if !slices.ContainsFunc(cases, func(c Case) bool { return !t.isConsumed(c) }) {
		return errors.New("every case has already won an earlier wait, so none can become ready")
	}
	return nil
}

// loadDecision returns the stored outcome of a wait, and decides it if no run has yet.
func (r *run) loadDecision(ctx context.Context, key string, timeout time.Duration, cases []Case) (d decision, err error) {
	if err := r.failures.replay(decisionPrefix + key); err != nil {
		return d, cluster.Permanent(err)
	}
	if data, decided := r.checkpoints.lookUp(decisionPrefix + key); decided {
		err = json.Unmarshal(data, &d)
		return d, err
	}
	if err := r.control.refuseForward(); err != nil {
		return d, err
	}
	cases = slices.DeleteFunc(slices.Clone(cases), r.waits.isConsumed)
	d, err = r.newSelection(key, timeout, cases).decide(ctx)
	if err == nil {
		r.traceWaitEnd(ctx, jobrecord.TypeAny, key, cmp.Or(d.Case, outcomeTimeout))
	}
	if errors.Is(err, ErrNotFound) || errors.Is(err, errAwaitsSeries) {
		r.failures.add(decisionPrefix+key, err)
		return d, err
	}
	return d, r.control.stopUnlessCanceled(err)
}

// applyDecision gives the handler the case that has won, and returns its index.
func (r *run) applyDecision(ctx context.Context, d decision, cases []Case) (index int, err error) {
	if d.Case == "" {
		return 0, ErrTimeout
	}
	index = slices.IndexFunc(cases, func(c Case) bool { return c.id() == d.Case })
	if index < 0 {
		return 0, r.control.stop(cluster.Permanent(fmt.Errorf(
			"jobs: the case %.200s has won a wait in an earlier run, but is not among its cases now: give the changed wait a new name", d.Case)))
	}
	c := cases[index]
	r.waits.consume(c)
	switch c.source {
	case sourceJob: // After a retry, this waits for a job that had failed.
		return index, r.control.stopUnlessCanceled(r.awaitJobs(ctx, []string{c.name}))
	case sourceSignal:
		d.Value = r.writer.currentRecord().Notes.Signals[c.key()].Value
	}
	if err := c.decode(d.Value, true); err != nil {
		return 0, r.control.stop(fmt.Errorf("jobs: decode the stored value of %.200s: %w", d.Case, err))
	}
	if c.source == sourceSignal {
		return index, r.writer.takeSignal(ctx, c.key())
	}
	return index, nil
}

// countReceived returns how many values of each queue the stored waits and earlier rounds have taken.
func countReceived(j *record, steps map[string]json.RawMessage) map[string]int {
	received := j.Flow.ListReceived()
	for key, data := range steps {
		var d struct {
			Case     string
			Received int
		}
		isDecision := strings.HasPrefix(key, decisionPrefix) || strings.HasPrefix(key, skippedPrefix)
		if isDecision && json.Unmarshal(data, &d) == nil && d.Received > 0 {
			queue := strings.TrimPrefix(d.Case, string(sourcePush)+" ")
			received[queue] = max(received[queue], d.Received)
		}
	}
	return received
}
