package natsio

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// Retries is the exponential backoff of one operation. Set the exported fields before its first use. It is not safe for
// concurrent use.
type Retries struct {
	// First is the first delay, which doubles up to Max. Each delay is shortened with [Jitter].
	First, Max time.Duration
	// IsGradual also limits each later delay to a quarter of the time since the first failure. It is for the operations
	// that must notice the end of an election early.
	IsGradual bool
	// Pacer is set for an operation that every node performs, and nil for one whose load does not grow with the cluster.
	Pacer *Pacer

	failures     int
	failingSince time.Time
	attemptAt    time.Time // when the current attempt has begun, or zero if that is unknown
}

// Next records a failure, and returns the delay before the next attempt.
func (r *Retries) Next(ctx context.Context) time.Duration {
	delay, pause := r.planRetry(ctx, 0)
	return delay + pause
}

// Wait records a failure, and sleeps until the next attempt. It returns false if ctx is done first.
func (r *Retries) Wait(ctx context.Context) bool { return r.waitAtLeast(ctx, 0) }

func (r *Retries) waitAtLeast(ctx context.Context, least time.Duration) bool {
	delay, pause := r.planRetry(ctx, least)
	return Sleep(ctx, delay) && r.Pacer.sleep(ctx, pause)
}

// Reset records a success.
func (r *Retries) Reset() {
	r.failures = 0
	r.attemptAt = time.Time{}
}

func (r *Retries) planRetry(ctx context.Context, least time.Duration) (delay, pause time.Duration) {
	now := time.Now()
	if r.failures == 0 {
		r.failingSince = now
	}

	delay = DelayByCount(r.failures, r.First, r.Max)
	if r.IsGradual {
		delay = DelayByAge(now.Sub(r.failingSince), 4, r.First, delay)
	}
	delay = Jitter(max(delay, least))
	r.failures++

	attempt := max(now.Sub(cmp.Or(r.attemptAt, now)), 0)
	pause = r.Pacer.planPause(ctx, attempt+delay)
	r.attemptAt = now.Add(delay + pause)
	return delay, pause
}

// DelayByCount is the exponential backoff of [Retries] for a caller that counts its failures itself. It returns first
// doubled n times, but at most limit.
func DelayByCount(n int, first, limit time.Duration) time.Duration {
	doubling := backoff.ExponentialBackOff{InitialInterval: first, MaxInterval: limit, Multiplier: 2, Clock: backoff.SystemClock}
	doubling.Reset()

	delay := doubling.NextBackOff()
	for ; n > 0 && delay < limit; n-- {
		delay = doubling.NextBackOff()
	}
	return min(delay, limit)
}

// DelayByAge is the gradual backoff of [Retries] for a caller that knows only how long a condition has lasted, such as
// from a stored time. It returns age/divisor, but at least first and at most limit.
func DelayByAge(age time.Duration, divisor int, first, limit time.Duration) time.Duration {
	return min(max(age/time.Duration(divisor), first), limit)
}

// Sleep sleeps for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Jitter returns a random duration between three quarters of d and d, so that those who fail together do not retry together.
func Jitter(d time.Duration) time.Duration { return d - rand.N(d/4+1) }

// Backoff is Sleep for the delay before a retry, which it shortens with Jitter.
func Backoff(ctx context.Context, d time.Duration) bool { return Sleep(ctx, Jitter(d)) }
