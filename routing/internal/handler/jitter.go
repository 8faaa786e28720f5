package handler

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// goldenStep is 2^64 divided by the golden ratio. Its multiples form a low-discrepancy sequence: any run of them covers
// the range of a uint64 evenly. Unlike random numbers, they are the same in every run of a test.
const goldenStep = 0x9e3779b97f4a7c15

// jitterStart returns where in the sequence a Runner starts, so that nodes do not pick the same delays.
func jitterStart(seed string) uint64 {
	sum := sha256.Sum256([]byte(seed))
	return binary.BigEndian.Uint64(sum[:])
}

// addJitter moves a backoff by up to a quarter in either direction, without leaving the bounds of the retry policy.
func (r *Runner) addJitter(delay time.Duration) time.Duration {
	if r.JitterSeed == "" {
		return delay
	}
	return r.retryPolicy().AddJitter(delay, r.jitter.Add(goldenStep))
}
