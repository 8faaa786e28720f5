package jobs

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestWaitKeepsItsDeadline(t *testing.T) {
	began := time.Unix(0, 0).UTC()
	now := began.Add(10 * time.Minute)
	sleep := func(name string) func(*waitTracker) jobrecord.Wait {
		return func(w *waitTracker) jobrecord.Wait { return w.planWait(jobrecord.TypeSleep, name, time.Hour, now) }
	}
	signal := func(w *waitTracker) jobrecord.Wait { return w.planSignalWait("a", time.Hour, now) }
	poll := func(w *waitTracker) jobrecord.Wait { return w.planJobWait([]string{"a", "b"}, now) }
	awaitAgain := func(w *waitTracker) jobrecord.Wait {
		w.passJobWait()
		return poll(w)
	}

	for name, c := range map[string]struct {
		last         jobrecord.CheckpointType // of the wait "a", which has begun and lasts an hour
		isOver       bool
		plan         func(*waitTracker) jobrecord.Wait
		wantName     string
		wantUntil    time.Time
		wantNewTimer bool
	}{
		"the same sleep":        {jobrecord.TypeSleep, false, sleep("a"), "a", began.Add(time.Hour), false},
		"another name":          {jobrecord.TypeSleep, false, sleep("b"), "b", now.Add(time.Hour), true},
		"another type":          {jobrecord.TypeSignal, false, sleep("a"), "a", now.Add(time.Hour), true},
		"an interrupted signal": {jobrecord.TypeSignal, true, signal, "a", began.Add(time.Hour), true},
		"the next poll of jobs": {jobrecord.TypeJob, true, poll, "a", now.Add(10 * time.Minute), true},
		"a later wait for jobs": {jobrecord.TypeJob, true, awaitAgain, "b", now.Add(minPollInterval), true},
	} {
		last := jobrecord.Wait{Type: c.last, Name: "a", Timer: "old", Since: began, Until: began.Add(time.Hour)}
		got := c.plan(&waitTracker{loaded: &record{Notes: jobrecord.Notes{Wait: last}}, isOver: c.isOver})
		if got.Name != c.wantName || !got.Until.Equal(c.wantUntil) || (got.Timer != last.Timer) != c.wantNewTimer {
			t.Errorf("%s: the wait is %+v, want %q until %v (new timer: %t)", name, got, c.wantName, c.wantUntil, c.wantNewTimer)
		}
	}
}
