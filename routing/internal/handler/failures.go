package handler

import (
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
)

// localRetries tracks the failed messages that are on this node, where neither LATER nor a dispatcher shows them.
type localRetries struct {
	running sync.Map     // of *Message: those that have failed repeatedly, during their next attempt
	held    atomic.Int64 // see HoldRetry
}

// isRepeated reports whether m has come back from LATER after repeated failures.
func (m *Message) isRepeated() bool {
	return m.Attempt > meter.RepeatedAttempts && !m.FailingSince.IsZero()
}

// HoldRetry counts a message that waits out its backoff on this node, until the result is called.
func (r *Runner) HoldRetry() (release func()) {
	r.retries.held.Add(1)
	return func() { r.retries.held.Add(-1) }
}

// LocalRetries describes the failed messages that are on this node.
func (r *Runner) LocalRetries() overview.Retries {
	all := overview.Retries{Messages: int(r.retries.held.Load())}
	for _, m := range r.retries.running.Range {
		all.Longest = waiting.LongerFailure(all.Longest, m.(waiting.Failure))
	}
	return all
}

// trackRepeated records that a message which has failed repeatedly is running, until the result is called.
func (r *Runner) trackRepeated(m *Message) (done func()) {
	if !m.isRepeated() {
		return func() {}
	}
	r.retries.running.Store(m, waiting.Failure{ID: meter.TruncateText(m.ID), Attempts: m.Attempt - 1, Since: m.FailingSince})
	return func() { r.retries.running.Delete(m) }
}
