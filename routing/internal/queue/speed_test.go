package queue

import (
	"testing"
	"time"
)

func TestSpeedometerChoosesThePrefetch(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		slots, rounds, size int
		run, idle, hang     time.Duration
		backlog             uint64
		want                int
	}{
		"40 ms of work":            {slots: 4, rounds: 50, run: ms, backlog: 1e6, want: 160},
		"round trips do not count": {slots: 4, rounds: 50, run: ms, idle: time.Second, backlog: 1e6, want: 160},
		"the maximum":              {slots: 16, rounds: 500, backlog: 1e6, want: maxPrefetch},
		"slow start":               {slots: 16, rounds: 1, backlog: 1e6, want: 64},
		"half of the backlog":      {slots: 16, rounds: 50, backlog: 100, want: 50},
		"large messages":           {slots: 16, rounds: 50, size: 128 << 10, backlog: 1e6, want: 32},
		"too few runs":             {slots: 4, rounds: 3, backlog: 1e6},
		"no backlog":               {slots: 16, rounds: 50, backlog: 20},
		"many slow handlers":       {slots: 400, rounds: 50, run: 20 * ms, backlog: 1e6},
		"a handler hangs":          {slots: 4, rounds: 50, run: ms, hang: 2 * time.Second, backlog: 1e6},
	} {
		var p speedometer
		now := time.Unix(1, 0)
		for range c.rounds {
			for range c.slots {
				p.beginRun(now)
			}
			for range c.slots {
				p.endRun(now.Add(c.run))
			}
			now = now.Add(c.run + c.idle)
		}
		p.beginRun(now)
		if got := p.choosePrefetch(now.Add(c.hang), c.backlog, c.size); got != c.want && got != c.want-1 { // It rounds down.
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
