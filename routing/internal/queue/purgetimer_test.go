package queue

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

func TestSweeper(t *testing.T) {
	start := time.Now()
	failed := errors.New("no answer")
	type step struct {
		at      time.Duration
		handled int
		due     bool
		must    bool  // if it is due
		result  error // of the sweep that begins if it is due
	}
	for name, c := range map[string]struct {
		nodes int
		steps []step
	}{
		"nothing is handled":     {1, []step{{at: time.Hour}}},
		"alone, after a second":  {1, []step{{handled: 1}, {at: time.Second}, {at: time.Second + 1, due: true}, {at: time.Hour}}},
		"ten nodes, after ten":   {10, []step{{handled: 1}, {at: 10 * time.Second, handled: 1}, {at: 10*time.Second + 1, due: true}}},
		"many nodes, after 30":   {500, []step{{handled: 1}, {at: 30 * time.Second}, {at: 30*time.Second + 1, due: true}}},
		"many messages, at once": {500, []step{{handled: purgeThreshold - 1}, {handled: 1, due: true, must: true}}},
		"a failure, after one":   {500, []step{{handled: purgeThreshold, due: true, must: true, result: failed}, {at: time.Second}, {at: time.Second + 1, due: true}}},
		"no place: what it was for still counts": {500, []step{
			{handled: purgeThreshold - 1}, {at: 31 * time.Second, due: true, result: errNoFreeSlot}, {at: 31 * time.Second, handled: 1, due: true, must: true},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var s purgeTimer
			for i, step := range c.steps {
				now := start.Add(step.at)
				if step.handled > 0 {
					s.addHandled(step.handled, func() (int, bool) { return c.nodes, false }, now)
				}
				if due := s.isDue(now); due != step.due {
					t.Fatalf("step %d: due is %v", i, due)
				} else if !due {
					continue
				}
				if must := s.beginPurge(false); must != step.must {
					t.Errorf("step %d: must is %v", i, must)
				}
				if s.addHandled(purgeThreshold, func() (int, bool) { return 1, true }, now); s.isDue(now.Add(time.Hour)) {
					t.Errorf("step %d: two sweeps at the same time", i)
				}
				s.handled, s.dueAt = 0, time.Time{}
				s.endPurge(step.result, now)
			}
		})
	}
}

// If all places stay taken, every 30th sweep does not wait for one.
func TestSweeperStopsWaitingForAPlace(t *testing.T) {
	now := time.Now()
	var s purgeTimer
	s.addHandled(1, func() (int, bool) { return 1, true }, now)
	for try := range maxPurgeDeferrals + 1 {
		now = now.Add(2 * time.Second)
		if !s.isDue(now) {
			t.Fatal("it does not try again")
		}
		if must := s.beginPurge(false); must != (try == maxPurgeDeferrals) {
			t.Fatalf("try %d: must is %v", try, must)
		}
		s.endPurge(errNoFreeSlot, now)
	}
}

func TestPurgeWaitsForARelease(t *testing.T) {
	now := time.Now()
	var s purgeTimer
	s.addHandled(1, func() (int, bool) { return 1, true }, now)
	s.noteRelease(now)
	if s.isDue(now.Add(missedReleaseDelay)) {
		t.Error("a purge starts while released messages may enter the redelivery queue")
	}
	if !s.isDue(now.Add(releaseGrace + 1)) {
		t.Error("no purge starts after the grace period")
	}
	s.beginPurge(false)
	if s.endPurge(nil, now) {
		t.Error("a release that preceded the purge is repeated")
	}
}

func TestReleaseIsRepeatedAfterAnOverlappingPurge(t *testing.T) {
	now := time.Now()
	var s purgeTimer
	s.beginPurge(false)
	s.noteRelease(now)
	if !s.endPurge(nil, now) {
		t.Error("a release during a purge is not repeated")
	}

	s.beginPurge(false)
	s.endPurge(errors.New("timeout"), now)
	s.noteRelease(now)
	s.beginPurge(false)
	if !s.endPurge(errNoFreeSlot, now) {
		t.Error("a release after a purge that timed out is not repeated")
	}

	s.noteRelease(now)
	s.beginPurge(false)
	if s.endPurge(nil, now) {
		t.Error("the repeated release causes another one")
	}
}

func TestPurgeRateOfANodeIsBounded(t *testing.T) {
	const seconds = 60
	countPurges := func(kinds int) (total, fewest int) {
		var armed atomic.Int32
		timers, purges := make([]purgeTimer, kinds), make([]int, kinds)
		start := time.Now()
		for now := start; now.Sub(start) < seconds*time.Second; now = now.Add(100 * time.Millisecond) {
			for i := range timers {
				s := &timers[i]
				s.armed = &armed
				if s.addHandled(1, func() (int, bool) { return 1, true }, now); s.isDue(now) {
					s.beginPurge(false)
					s.endPurge(nil, now)
					purges[i]++
					total++
				}
			}
		}
		return total, slices.Min(purges)
	}
	if total, _ := countPurges(1); total < seconds*3/4 {
		t.Errorf("a single busy kind was purged %d times in %d s, want about once a second", total, seconds)
	}
	if total, fewest := countPurges(300); total > 40*seconds || fewest < 5 {
		t.Errorf("300 busy kinds: %d purges in %d s, and %d for the rarest kind", total, seconds, fewest)
	}
}
