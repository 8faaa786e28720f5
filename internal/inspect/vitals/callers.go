// Package vitals measures what the application experiences on a node, and finds the symptoms in the measurements of all nodes.
// It knows no causes, and does no I/O.
package vitals

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// A streak lasts while one in failingShare results, or more, is an error in each period.
	period       = 10 * time.Second
	failingShare = 10
	// A streak ends this long after its last error, and after forgetAfter if nothing has succeeded since.
	recoverAfter = 15 * time.Second
	forgetAfter  = 2 * time.Minute

	maxOperations = 1024
)

// Update is the verb of the operations on a state store.
const Update = "update"

// Operation is what a caller does, such as the "call" of a kind or the "update" of a state store.
type Operation struct{ Verb, Of string }

// Callers counts the results that a node returns to its callers. It is safe for concurrent use. A success takes no lock and
// allocates nothing.
type Callers struct {
	mu       sync.Mutex // for adding a counter
	counters atomic.Pointer[map[Operation]*counter]
}

// NewCallers returns a Callers that has counted nothing.
func NewCallers() *Callers {
	c := &Callers{}
	c.counters.Store(&map[Operation]*counter{})
	return c
}

// Recorder returns the function that counts the results of an operation. Beyond 1,024 operations, new ones are not counted.
func (c *Callers) Recorder(op Operation) func(error) {
	known := *c.counters.Load()
	if found := known[op]; found != nil {
		return found.recorder
	}
	if len(known) >= maxOperations || len(op.Of) > wire.MaxKind {
		return func(error) {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all := maps.Clone(*c.counters.Load())
	if all[op] == nil {
		added := &counter{}
		added.recorder = added.record
		all[op] = added
		c.counters.Store(&all)
	}
	return all[op].recorder
}

// Report returns the results of each operation.
func (c *Callers) Report(now time.Time) (all []Results) {
	for op, one := range *c.counters.Load() {
		one.mu.Lock()
		r := one.streak.report(now, one.successes.Load())
		one.mu.Unlock()
		r.Operation = op
		all = append(all, r)
	}
	return all
}

// Results describes an operation on one node. The fields after Works are zero unless it keeps failing.
type Results struct {
	Operation
	Works             bool          `json:",omitempty"` // It has succeeded since its last error.
	Failed, Succeeded int           `json:",omitempty"` // since the first error of the streak
	Age               time.Duration `json:",omitempty"` // of that error
	Lasted            time.Duration `json:",omitempty"` // from the first to the latest error
	LastError         string        `json:",omitempty"`
}

type counter struct {
	recorder  func(error) // record, bound once
	successes atomic.Int64

	mu     sync.Mutex
	streak streak
}

func (c *counter) record(err error) {
	if err == nil || isAnswer(err) {
		c.successes.Add(1)
		return
	}
	if errors.Is(err, context.Canceled) { // The caller no longer wants a result.
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streak.addError(time.Now(), c.successes.Load(), err)
}

// isAnswer reports whether an error is a result that a healthy cluster returns: a handler's refusal, or a duplicate.
func isAnswer(err error) bool {
	status := outcome.HTTPStatus(err)
	_, isFromHandler := errors.AsType[*outcome.HandlerError](err)
	return isFromHandler && status < http.StatusInternalServerError || status == http.StatusConflict
}

// mark holds the counters at the time of an error, before it was counted.
type mark struct {
	at                time.Time
	errors, successes int64
}

// streak is a series of periods with many errors. It needs only the total of the successes, which have no times.
type streak struct {
	errors              int64
	first, period, last mark
	lastError           error
}

func (s *streak) addError(now time.Time, successes int64, err error) {
	here := mark{now, s.errors, successes}
	switch {
	case s.isOver(now, successes):
		s.first, s.period = here, here
	case now.Sub(s.period.at) >= period:
		s.period = here
	}
	s.last, s.lastError = here, err
	s.errors++
}

func (s *streak) isOver(now time.Time, successes int64) bool {
	failed, succeeded := s.errors-s.period.errors, successes-s.period.successes
	quiet := now.Sub(s.last.at)
	return s.errors == 0 || quiet > forgetAfter || quiet > recoverAfter && successes > s.last.successes ||
		now.Sub(s.period.at) >= period && failingShare*failed < failed+succeeded
}

func (s *streak) report(now time.Time, successes int64) Results {
	// Callers that have given up get no more errors, but rare ones may just not have tried again.
	usualGap := s.last.at.Sub(s.first.at) / time.Duration(max(s.errors-s.first.errors-1, 1))
	if s.isOver(now, successes) || now.Sub(s.last.at) > 2*max(recoverAfter, usualGap) {
		return Results{Works: successes > s.last.successes}
	}
	return Results{
		Failed:    int(s.errors - s.first.errors),
		Succeeded: int(successes - s.first.successes),
		Age:       now.Sub(s.first.at),
		Lasted:    s.last.at.Sub(s.first.at),
		LastError: meter.TruncateText(outcome.OneLine(s.lastError)),
	}
}
