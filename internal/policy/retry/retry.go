// Package retry defines the retry policy that messages and steps share. It has no clock and does no I/O.
package retry

import (
	"cmp"
	"math"
	"math/bits"
	"time"
)

const (
	defaultRetries = 10 // They span about 5 minutes, to outlast a database outage.
	defaultMin     = time.Second
	defaultMax     = time.Minute
	jitterDivisor  = 4 // Jitter moves a delay by up to a quarter.
)

// Policy has the fields of cluster.RetryPolicy, which documents them.
type Policy struct {
	Retries  int
	Min, Max time.Duration
}

// WithDefaults returns p with defaults in place of zero values. Its Retries is not negative.
func (p Policy) WithDefaults() Policy {
	p.Retries = max(cmp.Or(p.Retries, defaultRetries), 0)
	p.Min = cmp.Or(p.Min, defaultMin)
	p.Max = max(cmp.Or(p.Max, defaultMax), p.Min)
	return p
}

// MaxAttempts returns how many attempts a policy with defaults allows, or 0 if it retries forever.
func (p Policy) MaxAttempts() int {
	if p.Retries >= math.MaxInt32 {
		return 0
	}
	return p.Retries + 1
}

// Backoff returns the exponential backoff Min * 2^failures, capped at Max.
func (p Policy) Backoff(failures int) time.Duration {
	delay := p.Min
	for range failures {
		if delay > p.Max/2 { // Compare before doubling, which could overflow.
			return p.Max
		}
		delay *= 2
	}
	return delay
}

// AddJitter moves a backoff by up to a quarter in either direction, without leaving the bounds of the policy. position
// selects the result from that range, which corresponds to the range of a uint64.
func (p Policy) AddJitter(delay time.Duration, position uint64) time.Duration {
	earliest := max(delay-delay/jitterDivisor, p.Min)
	latest := delay + min(delay/jitterDivisor, p.Max-delay) // Adding first could overflow.
	offset, _ := bits.Mul64(position, uint64(latest-earliest))
	return earliest + time.Duration(offset)
}
