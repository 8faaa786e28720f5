package dashboard

import (
	"testing"
	"time"
)

// A process that hung and goes on has not done everything again in one second.
func TestRatesOfAProcessThatGoesOn(t *testing.T) {
	start := time.Now()
	at := func(second int, incarnation, done uint64) sample {
		l := sample{at: start.Add(time.Duration(second) * time.Second), nodes: map[string]nodeSample{}}
		if incarnation > 0 {
			l.nodes["n"] = nodeSample{incarnation: incarnation, started: l.at, kinds: map[string]kindSample{"k": {done: done}}}
		}
		return l
	}
	for what, c := range map[string]struct{ before, now, want uint64 }{
		"went on": {5000, 5030, 30}, "restarted": {5000, 20, 20},
	} {
		f := rateTracker{samples: []sample{at(0, 1, c.before)}}
		f.trackRejoins(f.samples[0])
		f.samples = []sample{at(8, 0, 0), at(9, 0, 0)} // it is gone
		l := at(10, 2, c.now)
		f.trackRejoins(l)
		for _, before := range f.samples {
			if got := l.minus(before).nodes["n"].kinds["k"].done; got != c.want {
				t.Errorf("a process that %s has done %d messages, want %d", what, got, c.want)
			}
		}
	}
}
