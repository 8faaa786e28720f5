package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestClockFollowsTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var c Clock
		for _, step := range []struct {
			name                        string
			ahead, request, reply, want time.Duration
		}{
			{"a slow request does not move a correct clock", 0, time.Second, 0, 0},
			{"neither does a slow reply", 0, 0, time.Second, 0},
			{"a small difference is tolerated", 10 * ms, 0, 0, 0},
			{"a large one is corrected", time.Hour, time.Second, 0, time.Hour + 500*ms},
			{"a faster round trip refines the estimate", time.Hour, ms, ms, time.Hour},
			{"a slower one keeps it", time.Hour, 0, time.Second, time.Hour},
			{"the server can be behind", -time.Minute, ms, ms, -time.Minute},
		} {
			c.observe(time.Now().Add(step.ahead-step.reply), step.request+step.reply)
			time.Sleep(time.Minute) // The estimate must advance between two observations.
			if got := time.Until(c.Now()); got != step.want || !c.ToLocal(c.Now()).Equal(time.Now()) {
				t.Errorf("%s: the clock is %v ahead, want %v", step.name, got, step.want)
			}
		}
		if got := c.FromLocal(time.Time{}); !got.IsZero() {
			t.Errorf("the zero time has become %v", got)
		}
	})
}

func TestADelayedReplyDoesNotMoveTheOffset(t *testing.T) {
	sent := time.Now()
	for stamped, want := range map[time.Duration]time.Duration{
		time.Millisecond: 0,
		time.Hour:        time.Hour - time.Second,
		-time.Hour:       -time.Hour,
	} {
		if got := new(Clock).BoundOffset(sent.Add(stamped), sent, sent.Add(time.Second)); got != want {
			t.Errorf("a reply that was stamped after %v gives an offset of %v, want %v", stamped, got, want)
		}
	}
}
