package flow

import (
	"cmp"
	"time"
)

// TimeToDrain returns how long a rate limit takes to start the waiting messages, or 0 if there is no limit. A zero period
// means one second.
func TimeToDrain(waiting, rate int, per time.Duration) time.Duration {
	if rate <= 0 {
		return 0
	}
	const longest = 100 * 365 * 24 * time.Hour // The product could overflow a Duration.
	return time.Duration(min(float64(waiting)/float64(rate)*float64(cmp.Or(per, time.Second)), float64(longest)))
}
