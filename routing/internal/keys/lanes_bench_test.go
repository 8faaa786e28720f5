package keys

import (
	"strconv"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
)

const benchLanes = 10_000

// newBenchLanes returns benchLanes lanes without limits, each with the given number of waiting messages.
func newBenchLanes(each int, now time.Time) *laneQueues {
	q := newLaneQueues("task", flow.Rate{}, &keyQueues{})
	for i := range benchLanes * each {
		l := q.forName([]byte(strconv.Itoa(i / each)))
		q.setLimit(l, flow.LaneLimit{}, now)
		q.add(l, waitingMessage{uint64(i + 1), now.UnixNano()}, now)
	}
	return q
}

// BenchmarkLaneTurn measures the dispatcher's bookkeeping for one message of a lane.
func BenchmarkLaneTurn(b *testing.B) {
	now := time.Now()
	q := newBenchLanes(5, now)
	for b.Loop() {
		m, _ := q.startNext(now, capacity{free: 1})
		q.queues.finish(m)
		if q.release(m, false, now); q.waiting == 0 {
			b.StopTimer()
			q = newBenchLanes(5, now)
			b.StartTimer()
		}
	}
}

// BenchmarkLaneCheckpoint measures a checkpoint in which every lane has a head.
func BenchmarkLaneCheckpoint(b *testing.B) {
	now := time.Now()
	q := newBenchLanes(5, now)
	q.queues.horizon = 5 * benchLanes
	for b.Loop() {
		q.snapshot(now, maxListed)
	}
}
