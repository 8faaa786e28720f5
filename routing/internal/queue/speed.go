package queue

import "time"

// This file has no clock and does no I/O.

const (
	// prefetchTime is how much work a node holds beyond its slots. It bridges the round trips of a pull and a read.
	prefetchTime = 40 * time.Millisecond
	// maxPrefetch and maxPrefetchBytes bound the memory of prefetched messages, and how many a crash counts against.
	maxPrefetch, maxPrefetchBytes = 512, 4 << 20
	// minPrefetch is the least number of messages that is worth prefetching, and of runs that say anything about a kind.
	minPrefetch = 16
	// maxShortRun is the longest mean time in a slot for which handlers count as short.
	maxShortRun = 10 * time.Millisecond
	// speedMemory and speedSamples limit how much of the past a speedometer reflects.
	speedMemory, speedSamples = 100 * time.Millisecond, 2048
	// prefetchPerSample lets the prefetch grow exponentially, like TCP's slow start.
	prefetchPerSample = 4
)

// speedometer measures how fast the handlers of a kind have recently been on this node. It ignores the time in which none runs,
// because that is spent on the very round trips that prefetching hides. A handler that hangs counts while it hangs.
type speedometer struct {
	running int
	updated time.Time

	// These sums decay together.
	runs               float64
	busyTime, slotTime time.Duration // with at least one running handler, and of all handlers together
}

func (s *speedometer) beginRun(now time.Time) {
	s.advance(now)
	s.running++
}

// endRun records that a message has freed its slot.
func (s *speedometer) endRun(now time.Time) {
	s.advance(now)
	s.running--
	s.runs++
}

func (s *speedometer) advance(now time.Time) {
	if s.running > 0 {
		elapsed := now.Sub(s.updated)
		s.busyTime += elapsed
		s.slotTime += elapsed * time.Duration(s.running)
	}
	s.updated = now
	for s.busyTime > speedMemory || s.runs > speedSamples {
		s.runs /= 2
		s.busyTime /= 2
		s.slotTime /= 2
	}
}

// choosePrefetch returns how many messages of a size to hold beyond the slots. It leaves half of a backlog to other nodes.
func (s *speedometer) choosePrefetch(now time.Time, backlog uint64, size int) int {
	s.advance(now)
	if s.runs < minPrefetch || float64(s.slotTime) > s.runs*float64(maxShortRun) {
		return 0
	}
	byTime := s.runs * float64(prefetchTime) / float64(s.busyTime+1)
	bySize := maxPrefetchBytes / float64(size+1)
	n := int(min(byTime, bySize, s.runs*prefetchPerSample, float64(backlog/2), maxPrefetch))
	if n < minPrefetch {
		return 0
	}
	return n
}
