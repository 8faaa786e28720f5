package natsio

import (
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

	doubling backoff.ExponentialBackOff
	retryAt  time.Time // when the latest delay has ended, or zero before the first failure
}

// Next records a failure, and returns the delay before the next attempt.
func (r *Retries) Next(ctx context.Context) time.Duration {
	delay, pause := r.planRetry(ctx)
	return delay + pause
}

// Wait records a failure, and sleeps until the next attempt. It returns false if ctx is done first.
func (r *Retries) Wait(ctx context.Context) bool {
	delay, pause := r.planRetry(ctx)
	return Sleep(ctx, delay) && r.Pacer.sleep(ctx, pause)
}

// Reset records a success.
func (r *Retries) Reset() { r.retryAt = time.Time{} }

func (r *Retries) planRetry(ctx context.Context) (delay, pause time.Duration) {
	if r.retryAt.IsZero() {
		r.retryAt = time.Now()
		r.doubling = backoff.ExponentialBackOff{InitialInterval: r.First, MaxInterval: r.Max, Multiplier: 2, Clock: backoff.SystemClock}
		r.doubling.Reset()
	}

	delay = r.doubling.NextBackOff()
	if r.IsGradual {
		delay = min(delay, max(r.doubling.GetElapsedTime()/4, r.First))
	}
	delay = Jitter(delay)

	attempt := max(time.Since(r.retryAt), 0)
	pause = r.Pacer.planPause(ctx, attempt+delay)
	r.retryAt = time.Now().Add(delay + pause)
	return delay, pause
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
