package queue

import (
	"testing"
	"time"
)

func TestReleasePlanChoosesTheStart(t *testing.T) {
	const ms = time.Millisecond
	at := start.Add
	release := func(r *releasePlan) { // It takes effect at 2 s.
		r.schedule(start)
		r.begin(at(500 * ms))
		r.end(at(2000*ms), at(750*ms))
	}

	for name, tt := range map[string]struct {
		play func(*releasePlan)
		want time.Duration
	}{
		"a request waits for a tick": {want: 500 * ms, play: func(r *releasePlan) { r.schedule(start) }},
		"another node releases first": {want: 1550 * ms, play: func(r *releasePlan) {
			r.schedule(start)
			r.noteRelease(at(200 * ms))
		}},
		"the previous release was that of another node": {want: 1350 * ms, play: func(r *releasePlan) {
			r.noteRelease(start)
			r.schedule(at(200 * ms))
		}},
		"the process has just started": {want: 1350 * ms, play: func(r *releasePlan) {
			*r = newReleasePlan(start)
			r.schedule(at(200 * ms))
		}},
		"the previous release takes effect first": {want: 2000 * ms, play: func(r *releasePlan) {
			release(r)
			r.schedule(at(800 * ms))
		}},
		"a request during a release": {want: 2000 * ms, play: func(r *releasePlan) {
			r.schedule(start)
			r.begin(at(500 * ms))
			r.schedule(at(600 * ms))
			r.end(at(2000*ms), at(750*ms))
		}},
		"another node restarts the deadlines": {want: 2850 * ms, play: func(r *releasePlan) {
			release(r)
			r.noteRelease(at(1500 * ms))
			r.schedule(at(1600 * ms))
		}},
	} {
		var r releasePlan
		tt.play(&r)
		if got := r.startAt.Sub(start); got != tt.want {
			t.Errorf("%s: it starts at %v, want %v", name, got, tt.want)
		}
		if r.begin(at(tt.want-1)) || !r.begin(at(tt.want)) || r.begin(at(time.Hour)) {
			t.Errorf("%s: begin does not return true exactly once, at %v", name, tt.want)
		}
	}
}

func TestReleaseIsRepeatedWhenStoppedPullsExpire(t *testing.T) {
	var r releasePlan
	r.noteStoppedPulls(start)
	r.noteStoppedPulls(start.Add(time.Second))

	for _, tt := range []struct {
		after               time.Duration
		want, wantMoreTicks bool
	}{
		{after: pullExpiry, wantMoreTicks: true},
		{after: pullExpiry + 1, want: true, wantMoreTicks: true},
		{after: pullExpiry + 2, wantMoreTicks: true},
		{after: time.Minute, want: true},
	} {
		if got := r.takeExpiredPulls(start.Add(tt.after)); got != tt.want || r.needsTicks() != tt.wantMoreTicks {
			t.Errorf("after %v: expired %t and needs ticks %t, want %t and %t", tt.after, got, r.needsTicks(), tt.want, tt.wantMoreTicks)
		}
	}
}
