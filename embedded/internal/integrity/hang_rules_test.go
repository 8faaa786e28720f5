package integrity

import (
	"slices"
	"testing"
	"time"
)

func TestWithdrawalFollowsTwoPolls(t *testing.T) {
	const (
		polls = "+-+-++-+--+"
		want  = "-----++++--"
	)
	var w withdrawal
	for n, poll := range polls {
		if got := w.observe(poll == '+'); got != (want[n] == '+') {
			t.Errorf("after %s: withdrawn = %v", polls[:n+1], got)
		}
	}
}

func TestSlowDiskGetsOneWarning(t *testing.T) {
	fast := syncTiming{took: 100 * time.Millisecond}
	slow := syncTiming{took: 300 * time.Millisecond}
	for name, c := range map[string]struct {
		syncs   []syncTiming
		timeout time.Duration
		want    int
	}{
		"slow":           {[]syncTiming{slow, slow, slow, slow, slow, fast}, time.Second, 1},
		"bursts":         {[]syncTiming{slow, slow, slow, slow, fast}, time.Second, 0},
		"longer timeout": {[]syncTiming{slow}, 2 * time.Second, 0},
		"stock timers":   {[]syncTiming{{took: time.Second}}, 4 * time.Second, 0},
		"starved":        {[]syncTiming{{took: time.Second, cpuWait: time.Second / 2}}, time.Second, 0},
	} {
		var streak slowStreak
		warnings := 0
		for _, timing := range slices.Repeat(c.syncs, 20) {
			if streak.observe(timing, c.timeout) {
				warnings++
			}
		}
		if warnings != c.want || streak.needsSample() {
			t.Errorf("%s: %d warnings, want %d; still sampling: %v", name, warnings, c.want, streak.needsSample())
		}
	}
}
