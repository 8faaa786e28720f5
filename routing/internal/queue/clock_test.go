package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

func TestTimerFiresAtTheEarliestTime(t *testing.T) {
	for name, tt := range map[string]struct {
		delays []time.Duration // 0 stands for the zero time
		want   time.Duration
	}{
		"nothing is planned any more": {delays: []time.Duration{0, 0}, want: time.Hour},
		"the last is the earliest":    {delays: []time.Duration{0, 3, 0, 2}, want: 2},
		"the first is the earliest":   {delays: []time.Duration{2, 3, 0}, want: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			times := make([]time.Time, len(tt.delays))
			for i, delay := range tt.delays {
				if delay > 0 {
					times[i] = began.Add(delay)
				}
			}

			c := newLoopClock(&nats.Conn{})
			c.setTimer(began.Add(1))
			c.setTimer(times...)
			select {
			case <-c.timer.C:
			case <-time.After(time.Hour):
			}
			if got := time.Since(began); got != tt.want {
				t.Errorf("%s: it fires after %v, want %v", name, got, tt.want)
			}
		})
	}
}
