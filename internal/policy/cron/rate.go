package cron

import (
	"strings"
	"time"
)

// At returns the time of an @at schedule. It returns false for a recurring one. line is a result of [Parse].
func At(line string) (time.Time, bool) {
	text, ok := strings.CutPrefix(line, "@at ")
	at, err := time.Parse(time.RFC3339, text)
	return at, ok && err == nil
}

// Interval returns the interval of an @every schedule, and 0 for any other. line is a result of [Parse].
func Interval(line string) time.Duration {
	text, ok := strings.CutPrefix(line, "@every ")
	if d, err := time.ParseDuration(text); ok && err == nil {
		return d
	}
	return 0
}

// Span returns a period within which a schedule ticks at most n times, wherever the period starts. It is a lower bound
// of the longest such period, because it assumes that the schedule runs every day. The result is at most 100 years.
func Span(line string, n int) time.Duration {
	periods := func(count int, each time.Duration) time.Duration {
		return min(time.Duration(count), maxInterval/each) * each
	}
	if interval := Interval(line); interval > 0 {
		return periods(n, interval)
	}
	if descriptors[line] != "" {
		line = descriptors[line]
	}
	words := strings.Fields(line)
	if len(words) != len(cronFields) {
		return maxInterval // An @at schedule ticks only once.
	}
	span, ticks := periods(n, time.Second), 1
	for i, unit := range []time.Duration{time.Minute, time.Hour, 24 * time.Hour} {
		ticks *= max(cronFields[i].countValues(words[i]), 1)
		span = max(span, periods(n/ticks, unit))
	}
	return span
}

// countValues returns how many values the field's text includes.
func (f field) countValues(text string) (n int) {
	for value := f.min; value <= f.max; value++ {
		if f.matches(text, value) {
			n++
		}
	}
	return n
}
