package flow

import (
	"math"
	"testing"
	"time"
)

// countStarts takes every token for a period, with a timer that fires late.
func countStarts(b *Bucket, r Rate, begin time.Time, period, lateness time.Duration) (starts int) {
	for now := begin; now.Sub(begin) < period; {
		if due := b.Due(r); due.After(now) {
			b.Awaited, now = true, due.Add(lateness)
			continue
		}
		b.Take(r, now)
		starts++
	}
	return starts
}

func TestBucketKeepsItsRate(t *testing.T) {
	for name, c := range map[string]struct {
		rate     Rate
		lateness time.Duration
		min, max int // starts in 10 s
	}{
		"even":          {NewRate(50, time.Second, 0), 0, 500, 500},
		"default per":   {NewRate(3, 0, 0), 0, 30, 30},
		"burst":         {NewRate(1, time.Minute, 5), 0, 5, 5},
		"late timers":   {NewRate(1000, time.Second, 0), 5 * time.Millisecond, 9990, 10_000},
		"endless pause": {NewRate(1, math.MaxInt64, math.MaxInt), 0, 1, 1},
	} {
		if n := countStarts(&Bucket{}, c.rate, time.Now(), 10*time.Second, c.lateness); n < c.min || n > c.max {
			t.Errorf("%s: %d starts, want %d to %d", name, n, c.min, c.max)
		}
	}
}

func TestChangedRateKeepsMissingTokens(t *testing.T) {
	var b Bucket
	now, hourly, faster := time.Now(), NewRate(1, time.Hour, 1), NewRate(1, time.Second, 1)
	b.Take(hourly, now)
	now = now.Add(30 * time.Minute)
	b.Convert(hourly, faster, now)
	if wait := b.Due(faster).Sub(now); wait != 500*time.Millisecond {
		t.Errorf("half a token takes %v at one per second", wait)
	}
}
