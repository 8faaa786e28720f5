package handler

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
)

// failureWarningInterval keeps a backlog of failing messages from flooding a log that shows only warnings.
const failureWarningInterval = time.Minute

// LogFailure logs an attempt that has failed and will be retried. It is a warning once per failureWarningInterval, and
// otherwise has the level Info.
func (r *Runner) LogFailure(attrs ...any) {
	attrs = append([]any{"kind", r.Name}, attrs...)
	now, last := time.Now().UnixNano(), r.warnedAt.Load()
	if now-last >= int64(failureWarningInterval) && r.warnedAt.CompareAndSwap(last, now) {
		r.Log.Warn("a handler failed", attrs...)
		return
	}
	r.Log.Info("a handler failed", attrs...)
}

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
