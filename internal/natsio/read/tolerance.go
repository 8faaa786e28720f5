package read

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"
)

// While a replica is silent, a current answer costs a round of replication. Callers that poll can do without that, because
// the leader's regular heartbeats prove that its answers were current a moment ago.

// tolerance is how outdated the answers to the reads with one context may be. If it is nil, they must be current.
type tolerance struct {
	maxAge time.Duration
	since  time.Time // If it is set, the age counts from then instead of from the start of each read.
	// needsIncumbent refuses the answer of a leader whose followers are known to have had the time to replace it.
	needsIncumbent bool

	mu   sync.Mutex
	asOf time.Time
}

type toleranceKey struct{}

// AllowRecent returns a context whose reads accept an answer that was current a few seconds ago. They still fail without
// a quorum.
func AllowRecent(ctx context.Context) context.Context {
	ctx, _ = AllowAge(ctx, math.MaxInt64)
	return ctx
}

// allowIncumbent is like AllowRecent, for a caller that acts on the answer without knowing its age.
func allowIncumbent(ctx context.Context) context.Context {
	return context.WithValue(ctx, toleranceKey{}, &tolerance{maxAge: math.MaxInt64, needsIncumbent: true})
}

// AllowAge is like AllowRecent, but accepts no answer that is older than maxAge. The reads that have succeeded have seen
// every write that was acknowledged before the time that asOf returns.
func AllowAge(ctx context.Context, maxAge time.Duration) (_ context.Context, asOf func() time.Time) {
	t := &tolerance{maxAge: maxAge, asOf: time.Now()}
	return context.WithValue(ctx, toleranceKey{}, t), func() time.Time {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.asOf
	}
}

// AsOfNow returns a context whose reads see every write that was acknowledged before this call, so that the many reads of a
// search share one proof. It keeps the tolerance of a context that has one.
func AsOfNow(ctx context.Context) context.Context {
	if toleranceOf(ctx) != nil {
		return ctx
	}
	return context.WithValue(ctx, toleranceKey{}, &tolerance{since: time.Now()})
}

func toleranceOf(ctx context.Context) *tolerance {
	t, _ := ctx.Value(toleranceKey{}).(*tolerance)
	return t
}

// accept reports whether an answer that is certain until one time serves a read that began at another, and records its age.
func (t *tolerance) accept(certain, start time.Time, incumbency time.Duration) bool {
	if t == nil {
		return !certain.Before(start)
	}
	limit := longestLease
	if t.needsIncumbent {
		limit = incumbency
	}
	if start.Sub(certain) > limit || cmp.Or(t.since, start).Sub(certain) > t.maxAge {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if certain.Before(t.asOf) {
		t.asOf = certain
	}
	return true
}
