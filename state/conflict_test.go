package state

import (
	"testing"
	"time"
)

func TestLimitBackoff(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		conflicts                     int
		attempt, age, remaining, want time.Duration
	}{
		"first conflict":  {1, 8 * ms, 8 * ms, callTimeout, 16 * ms},
		"young call":      {2, 8 * ms, 30 * ms, callTimeout, 128 * ms},
		"old call":        {9, 8 * ms, time.Second, callTimeout, 32 * ms},
		"slow attempt":    {2, 200 * ms, 400 * ms, callTimeout, maxBackoff},
		"instant attempt": {1, 0, 0, callTimeout, ms},
		"short deadline":  {2, 8 * ms, 20 * ms, 80 * ms, 20 * ms},
		"past deadline":   {2, 8 * ms, 110 * ms, -10 * ms, ms},
	} {
		if got := limitBackoff(c.conflicts, c.attempt, c.age, c.remaining); got != c.want {
			t.Errorf("%s: the limit is %v, want %v", name, got, c.want)
		}
	}
}
