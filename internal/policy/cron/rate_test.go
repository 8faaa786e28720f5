package cron

import (
	"testing"
	"time"
)

func TestSpan(t *testing.T) {
	for _, c := range []struct {
		line  string
		ticks int
		want  time.Duration
	}{
		{"@every 90s", 4, 6 * time.Minute},
		{"@every 24h", 1 << 30, maxInterval},
		{"@at 2030-01-31T15:04:05Z", 1, maxInterval},
		{"@hourly", 5, 5 * time.Hour},
		{"* * * * * *", 90, 90 * time.Second},
		{"0 */15 * * * *", 3, 3 * time.Minute},
		{"0 */15 * * * *", 9, 2 * time.Hour},
		{"* * 3 * * *", 3599, 3599 * time.Second},
		{"* * 3 * * *", 7200, 48 * time.Hour},
		{"0 30 3 * * mon", 10, 240 * time.Hour},
	} {
		if got := Span(c.line, c.ticks); got != c.want {
			t.Errorf("Span(%q, %d) = %v, want %v", c.line, c.ticks, got, c.want)
		}
	}
}
