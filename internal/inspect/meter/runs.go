package meter

import (
	"time"

	"github.com/catga/catga-go/routing/stats"
)

// This file has no clock and does no I/O.

const (
	// overdueAfter is how long a handler gets to return after its time limit.
	overdueAfter = 20 * time.Second

	recentPeriod  = 10 * time.Second
	recentPeriods = 4 // including the current one
)

// Run is a running handler. Its owner provides the memory, so that listing it allocates nothing.
type Run struct {
	// Limit returns when the time limit ends. It is nil if there is none, and must not call the Meter.
	Limit interface{ LimitEnd() time.Time }

	start      time.Time
	prev, next *Run
}

// Runs describes the current and the recent runs of a kind on one node. Nodes exchange it as JSON.
type Runs struct {
	Oldest     time.Duration `json:",omitzero"` // the age of the oldest running handler
	Overdue    int           `json:",omitzero"` // the handlers that have exceeded their time limit by 20 s
	OverdueFor time.Duration `json:",omitzero"` // by how much the worst one has
	Recent     Recent        `json:",omitzero"`
}

// Recent describes the runs that have ended in the last 30 to 40 s.
type Recent struct {
	Times    stats.Histogram
	Failed   uint64 `json:",omitzero"`
	IsSteady bool   `json:",omitzero"` // They span more than 10 s.
}

// FailedShare returns the share of the runs that have failed.
func (r Recent) FailedShare() float64 { return float64(r.Failed) / float64(max(r.Times.Count(), 1)) }

// runTracker lists the running handlers, and counts those that have ended by period.
type runTracker struct {
	newest  *Run
	periods [recentPeriods]struct {
		number int64
		Recent
	}
}

func (t *runTracker) add(r *Run, now time.Time) {
	r.start, r.prev = now, t.newest
	if t.newest != nil {
		t.newest.next = r
	}
	t.newest = r
}

// remove does nothing if the run is not listed.
func (t *runTracker) remove(r *Run) {
	if r.next != nil {
		r.next.prev = r.prev
	} else if t.newest == r {
		t.newest = r.prev
	}
	if r.prev != nil {
		r.prev.next = r.next
	}
	r.prev, r.next = nil, nil
}

func periodOf(t time.Time) int64 { return t.UnixNano() / int64(recentPeriod) }

func (t *runTracker) count(now time.Time, bucket int, failed bool) {
	number := periodOf(now)
	p := &t.periods[number%recentPeriods]
	if p.number != number {
		p.number, p.Recent = number, Recent{}
	}
	p.Times[bucket]++
	if failed {
		p.Failed++
	}
}

func (t *runTracker) report(now time.Time) (r Runs) {
	for run := t.newest; run != nil; run = run.prev {
		r.Oldest = max(r.Oldest, now.Sub(run.start))
		if run.Limit == nil {
			continue
		}
		if late := now.Sub(run.Limit.LimitEnd()); late > overdueAfter {
			r.Overdue++
			r.OverdueFor = max(r.OverdueFor, late)
		}
	}
	active := 0
	for _, p := range &t.periods {
		if age := periodOf(now) - p.number; age >= 0 && age < recentPeriods {
			r.Recent.Times, r.Recent.Failed = r.Recent.Times.Plus(p.Times), r.Recent.Failed+p.Failed
			active++
		}
	}
	r.Recent.IsSteady = active >= recentPeriods-1
	return r
}
