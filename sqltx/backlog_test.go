package sqltx

import (
	"testing"
	"time"
)

func TestBacklogEstimatesAge(t *testing.T) {
	var b backlog
	now := time.Unix(0, 0)
	for i, step := range []struct {
		oldest, newest       int64
		wantAge, wantStalled time.Duration // in minutes
	}{
		{1, 10, 0, 0},
		{1, 20, 1, 1},
		{5, 30, 2, 0}, // A backlog that drains is old, but has not stalled.
		{15, 30, 2, 0},
		{15, 30, 3, 1},
		{0, 0, 0, 0},
		{7, 0, 0, 0}, // A long transaction has committed, and its row has left between the two queries.
	} {
		now = now.Add(time.Minute)
		b.recordReading(step.oldest, step.newest, now)
		if r := b.report(now); r.Oldest != step.wantAge*time.Minute || r.Stalled != step.wantStalled*time.Minute {
			t.Errorf("step %d: got %+v, want the age %d min, stalled for %d min", i, r, step.wantAge, step.wantStalled)
		}
	}

	for id := range int64(5 * maxWatermarks) {
		b.recordReading(7, 8+id, now.Add(time.Hour))
	}
	if r := b.report(now); r.Oldest != time.Hour || len(b.watermarks) > maxWatermarks {
		t.Errorf("got the age %v with %d watermarks, want 1h with at most %d", r.Oldest, len(b.watermarks), maxWatermarks)
	}
}
