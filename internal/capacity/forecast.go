package capacity

import (
	"slices"
	"time"
)

const (
	// Horizon is how far a Trend looks ahead.
	Horizon = time.Hour

	// A queue keeps handled messages for up to a minute, so its size is a sawtooth. A Trend therefore compares the
	// smallest sizes of two periods that are longer than that.
	troughPeriod = 2 * time.Minute
	// trendWindow is the time over which the rate is averaged.
	trendWindow = 10 * time.Minute
)

// Trend estimates when one stream will be full. The zero value is ready to use.
type Trend struct{ samples []sample } // oldest first

type sample struct {
	at    time.Time
	bytes int64
}

// Add records the state of the stream, and returns the time until it is full at the current rate. It returns false if
// that is beyond the Horizon or unknown, or if the stream is full already.
func (t *Trend) Add(s Stream, now time.Time) (left time.Duration, soon bool) {
	t.samples = slices.DeleteFunc(t.samples, func(old sample) bool { return now.Sub(old.at) > trendWindow })
	t.samples = append(t.samples, sample{now, s.Bytes})
	from, to := t.trough(t.samples[0].at), t.trough(now.Add(-troughPeriod))
	if now.Sub(t.samples[0].at) < trendWindow/2 {
		// A program that has just started has no history, but the stream has collected its contents since its oldest
		// message. That says nothing while handled messages make up much of it.
		from, to = sample{at: s.Oldest}, sample{now, s.Bytes}
		if s.Oldest.IsZero() || now.Sub(s.Oldest) < trendWindow {
			return 0, false
		}
	}
	if to.bytes <= from.bytes || s.Bytes >= s.Usable || now.Sub(s.Newest) > troughPeriod {
		return 0, false
	}
	estimate := float64(max(s.Usable, s.Expected)-s.Bytes) / float64(to.bytes-from.bytes) * float64(to.at.Sub(from.at))
	if estimate > float64(Horizon) {
		return 0, false
	}
	return time.Duration(estimate), true
}

// trough returns the smallest sample in the troughPeriod that begins at the given time.
func (t *Trend) trough(begin time.Time) (lowest sample) {
	for _, s := range t.samples {
		if age := s.at.Sub(begin); age >= 0 && age <= troughPeriod && (lowest.at.IsZero() || s.bytes < lowest.bytes) {
			lowest = s
		}
	}
	return lowest
}
