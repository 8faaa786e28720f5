package meter

import (
	"time"

	"github.com/catga/catga-go/internal/job/jobmeter"
	"github.com/catga/catga-go/routing/stats"
)

// This file has no clock and does no I/O.

// The time series has PastSteps points, PastStep apart.
const (
	PastStep  = jobmeter.Step
	PastSteps = jobmeter.Steps
)

// past is a ring of the totals at the start of each step that saw activity. Nothing changes in the other steps, so no
// timer is needed.
type past [PastSteps + 1]pastStep

type pastStep struct {
	step int64
	stats.Point
	// The first message of the step had this backlog behind it, and had waited for this long.
	firstWaiting uint64
	firstWaited  time.Duration
}

func stepOf(t time.Time) int64 { return t.UnixNano() / int64(PastStep) }

// snapshotStep stores total if a new step has begun. It must be called before total changes.
func (p *past) snapshotStep(now time.Time, total stats.Point) *pastStep {
	step := stepOf(now)
	at := &p[step%int64(len(p))]
	if at.step != step {
		*at = pastStep{step: step, Point: total}
	}
	return at
}

func (p *past) series(now time.Time, total stats.Point) []stats.Point {
	points := make([]stats.Point, PastSteps)
	for i := range points {
		step := stepOf(now) - int64(i)
		at := &p[step%int64(len(p))]
		if at.step != step {
			continue // The step saw no activity.
		}
		points[len(points)-1-i] = stats.Point{ // The clock may have been set back.
			Done: total.Done - min(at.Done, total.Done), Failed: total.Failed - min(at.Failed, total.Failed), Waiting: total.Waiting, Waited: total.Waited,
		}

		// After a pause, fast handlers drain much of the backlog within one step. Only the first message has seen its peak,
		// which therefore stands for the step before. The next iteration replaces it if that step saw activity.
		hasDrained := at.firstWaiting > total.Waiting+total.Waiting/10
		if hasDrained && at.firstWaited > PastStep && i+1 < len(points) {
			points[len(points)-2-i] = stats.Point{Waiting: at.firstWaiting, Waited: at.firstWaited}
		}
		total = at.Point
	}
	return points
}
