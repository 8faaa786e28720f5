package meter

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/routing/stats"
)

// A node that nobody asks keeps its past, also over steps in which nothing happens.
func TestPast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		run := func(times int, err error) {
			for range times {
				m.RecordBacklog(7, time.Second)
				var r Run
				m.BeginRun(time.Now(), &r, false)
				m.EndRun(time.Now(), &r, time.Millisecond, Attempt{}, err)
			}
		}
		time.Sleep(time.Until(time.Now().Truncate(PastStep).Add(PastStep)))
		run(3, nil)
		time.Sleep(PastStep)
		run(2, errors.New("no"))
		time.Sleep(4 * PastStep)
		run(1, nil)
		past := m.Past(time.Now())
		if len(past) != PastSteps {
			t.Fatalf("the past has %d steps, want %d", len(past), PastSteps)
		}
		want := map[int]stats.Point{0: {Done: 1, Failed: 0, Waiting: 7, Waited: time.Second}, 4: {Done: 2, Failed: 2, Waiting: 7, Waited: time.Second}, 5: {Done: 3, Failed: 0, Waiting: 7, Waited: time.Second}}
		for back := range PastSteps {
			if got := past[PastSteps-1-back]; got != want[back] {
				t.Errorf("%d steps ago: %+v, want %+v", back, got, want[back])
			}
		}
		time.Sleep(PastSteps * PastStep)
		for i, p := range m.Past(time.Now()) {
			if p != (stats.Point{}) {
				t.Errorf("after 15 minutes without a message, step %d is %+v", i, p)
			}
		}
	})
}

func TestRetryingEndsWithThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		for _, pause := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			m.CountRetry(pause)
		}
		for _, want := range []int{3, 2, 1, 1, 0} {
			if got := m.Stats().Retrying; got != want {
				t.Errorf("%d messages wait for a retry, want %d", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}
