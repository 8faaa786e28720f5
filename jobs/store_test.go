package jobs

import (
	"testing"
	"time"
)

func TestHowLongJobsAreKept(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		state State
		code  int
		over  bool
		keep  time.Duration
	}{
		{Waiting, 0, false, 30 * day},
		{Running, 0, false, 30 * day},
		{Done, 0, true, day},
		{Failed, 409, true, day},
		{Failed, 500, false, 30 * day}, // as long as its dead letter, which can be replayed
		{Canceled, 0, true, 30 * day},  // its message may still come
	} {
		j := record{Job: Job{State: c.state, Code: c.code}}
		if j.isFinal() != c.over || j.retention() != c.keep {
			t.Errorf("%s %d: over %t, kept for %v", c.state, c.code, j.isFinal(), j.retention())
		}
	}
}
