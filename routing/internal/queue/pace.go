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
	// paceMemory and paceSamples limit how much of the past a pace reflects.
	paceMemory, paceSamples = 100 * time.Millisecond, 2048
	// prefetchPerSample lets the prefetch grow exponentially, like TCP's slow start.
	prefetchPerSample = 4
)

// pace measures how fast the handlers of a kind have recently been on this node. It ignores the time in which none runs,
// because that is spent on the very round trips that prefetching hides. A handler that hangs counts while it hangs.
type pace struct {
	running int
	updated time.Time

	// These sums decay together.
	runs               float64
	busyTime, slotTime time.Duration // with at least one running handler, and of all handlers together
}

func (p *pace) beginRun(now time.Time) {
	p.advance(now)
	p.running++
}

// endRun records that a message has freed its slot.
func (p *pace) endRun(now time.Time) {
	p.advance(now)
	p.running--
	p.runs++
}

func (p *pace) advance(now time.Time) {
	if p.running > 0 {
		elapsed := now.Sub(p.updated)
		p.busyTime += elapsed
		p.slotTime += elapsed * time.Duration(p.running)
	}
	p.updated = now
	for p.busyTime > paceMemory || p.runs > paceSamples {
		p.runs /= 2
		p.busyTime /= 2
		p.slotTime /= 2
	}
}

// choosePrefetch returns how many messages of a size to hold beyond the slots. It leaves half of a backlog to other nodes.
func (p *pace) choosePrefetch(now time.Time, backlog uint64, size int) int {
	p.advance(now)
	if p.runs < minPrefetch || float64(p.slotTime) > p.runs*float64(maxShortRun) {
		return 0
	}
	byTime := p.runs * float64(prefetchTime) / float64(p.busyTime+1)
	bySize := maxPrefetchBytes / float64(size+1)
	n := int(min(byTime, bySize, p.runs*prefetchPerSample, float64(backlog/2), maxPrefetch))
	if n < minPrefetch {
		return 0
	}
	return n
}
