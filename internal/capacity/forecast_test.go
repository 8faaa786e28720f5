package capacity

import (
	"testing"
	"time"
)

func TestTrend(t *testing.T) {
	const usable = 6000
	begin := time.Now()
	for name, c := range map[string]struct {
		bytes         func(second int64) int64
		watched, idle time.Duration // for how long the stream was sampled, and not written, at the end
		want          time.Duration // after half an hour; 0 if it is not full soon
	}{
		"steady growth":        {bytes: func(s int64) int64 { return 2 * s }, watched: time.Hour, want: 20 * time.Minute},
		"without a history":    {bytes: func(s int64) int64 { return 2 * s }, want: 20 * time.Minute},
		"a recent surge":       {bytes: func(s int64) int64 { return 5 * max(s-1200, 0) }, watched: time.Hour, want: 10 * time.Minute},
		"slow growth":          {bytes: func(s int64) int64 { return s }, watched: time.Hour},
		"growth has ended":     {bytes: func(s int64) int64 { return min(5*s, 5000) }, watched: time.Hour},
		"no recent write":      {bytes: func(int64) int64 { return 5000 }, idle: 5 * time.Minute},
		"draining":             {bytes: func(s int64) int64 { return 5900 - s }, watched: time.Hour},
		"purged once a minute": {bytes: func(s int64) int64 { return 90 * ((s + 50) % 60) }, watched: time.Hour},
		"full":                 {bytes: func(s int64) int64 { return 4 * s }, watched: time.Hour},
	} {
		var trend Trend
		var left time.Duration
		for second := max(1800-int64(c.watched.Seconds()), 0); second <= 1800; second += 10 {
			now := begin.Add(time.Duration(second) * time.Second)
			left, _ = trend.Add(Stream{Bytes: c.bytes(second), Usable: usable, Oldest: begin, Newest: now.Add(-c.idle)}, now)
		}
		if left.Round(time.Second) != c.want {
			t.Errorf("%s: full in %v, want %v", name, left, c.want)
		}
	}
}
