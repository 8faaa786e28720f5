package keys

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/routing/stats"
)

// The function of PerLane is user code that may be slow, hang or panic, so it never runs in the event loop. One goroutine
// calls it for new lanes, and another refreshes the known ones, which keep their limits meanwhile.

const (
	limitRefreshInterval = time.Second
	limitBatchTime       = 10 * time.Millisecond // after which a slow function's results are applied
	slowLimitCall        = 5 * time.Second
	limitLogInterval     = time.Minute
)

// limitCalls tracks the calls of PerLane.
type limitCalls struct {
	fresh, stale limitCaller
	toRefresh    []*lane
	nextRefresh  time.Time
	nextLimitLog time.Time
}

// limitCaller is one of the two goroutines.
type limitCaller struct {
	since time.Time            // when its current batch began; zero if it is idle
	lane  atomic.Pointer[lane] // for which it is calling the function
}

// limitResult is the result of one call.
type limitResult struct {
	limit stats.LaneLimit
	err   error
}

// refreshLimits begins a round of calls for all known lanes if one is due, and warns of a call that does not return.
func (d *dispatcher) refreshLimits(now time.Time) {
	s := d.lanes
	if !now.Before(s.nextRefresh) && len(s.toRefresh) == 0 && s.stale.since.IsZero() {
		s.toRefresh = s.forgetIdle(d.laneTime())
		s.nextRefresh = now.Add(limitRefreshInterval)
	}
	for _, c := range []*limitCaller{&s.fresh, &s.stale} {
		if l := c.lane.Load(); l != nil && !c.since.IsZero() && now.Sub(c.since) > slowLimitCall {
			d.logLimitError(l, fmt.Errorf("it has not returned for %v", now.Sub(c.since).Round(time.Second)))
		}
	}
}

// startLimitCalls puts idle callers to work.
func (d *dispatcher) startLimitCalls() {
	d.startCaller(&d.lanes.fresh, &d.lanes.unresolved)
	d.startCaller(&d.lanes.stale, &d.lanes.toRefresh)
}

// startCaller calls PerLane in the background for the first lanes of a list, and then removes them from it.
func (d *dispatcher) startCaller(c *limitCaller, list *[]*lane) {
	lanes := *list
	if len(lanes) == 0 || !c.since.IsZero() {
		return
	}
	begin, perLane := time.Now(), d.Kinds[d.kind].Lanes.PerLane
	c.since = begin
	d.loop.Go(func() func() error {
		var results []limitResult
		done := make(chan struct{})
		go func() { // The function may call runtime.Goexit.
			defer close(done)
			for _, l := range lanes {
				c.lane.Store(l)
				results = append(results, limitResult{err: errors.New("it called runtime.Goexit")})
				results[len(results)-1] = callPerLane(perLane, l.name)
				if time.Since(begin) > limitBatchTime {
					return
				}
			}
		}()
		<-done
		return func() error {
			if c.since, *list = (time.Time{}), (*list)[len(results):]; len(*list) == 0 {
				*list = nil
			}
			d.applyLimits(lanes, results)
			return nil
		}
	})
}

// callPerLane calls f, which may be nil, and turns a panic or an invalid limit into an error.
func callPerLane(f func(string) stats.LaneLimit, lane string) (r limitResult) {
	defer func() {
		if v := recover(); v != nil {
			r.err = fmt.Errorf("it panicked: %v", v)
		}
	}()
	if f != nil {
		r.limit = f(lane)
	}
	r.err = flow.CheckLaneLimit(r.limit)
	return r
}

func (d *dispatcher) applyLimits(lanes []*lane, results []limitResult) {
	now := d.laneTime()
	for i, r := range results {
		if r.err != nil {
			d.logLimitError(lanes[i], r.err)
		} else {
			d.dirty = d.dirty || r.limit.Paused != lanes[i].limit.Paused
			d.lanes.setLimit(lanes[i], r.limit, now)
		}
	}
}

func (d *dispatcher) logLimitError(l *lane, err error) {
	if now := time.Now(); !now.Before(d.lanes.nextLimitLog) {
		d.lanes.nextLimitLog = now.Add(limitLogInterval)
		d.Log.Error("the function of PerLane failed; the lane keeps its previous limit, or waits if it has none",
			"kind", d.kind, "lane", l.name, "err", err, risk.Attr())
	}
}
