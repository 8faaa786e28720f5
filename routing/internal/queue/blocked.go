package queue

import (
	"maps"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

const (
	minBlockedDelay = 2 * time.Second
	maxBlockedDelay = time.Minute
	blockedSpacing  = 2 * time.Millisecond // 500 attempts per second for each full destination, in the whole cluster
	blockedUnit     = 16 << 10             // a message counts once more for each multiple of this many bytes

	deadLetterTarget = msgstore.Target(wire.DeadLetter) // the Target of a due message that is a dead letter
)

// blockedPacer chooses when a message whose destination is full is tried again. The delay depends on how many messages
// are blocked and not on how long they have been: a few resume within seconds after an outage of any length, and many
// do not keep NATS busy while the destination stays full. It has no clock of its own: callers pass the time.
type blockedPacer struct {
	mu     sync.Mutex
	booked map[msgstore.Target]time.Time // per destination, the latest attempt that this node has planned
}

// nextDelay books an attempt for a message of size bytes, on one of the given number of nodes.
func (b *blockedPacer) nextDelay(to msgstore.Target, size, nodes int, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.booked == nil {
		b.booked = map[msgstore.Target]time.Time{}
	}
	if _, ok := b.booked[to]; !ok {
		maps.DeleteFunc(b.booked, func(_ msgstore.Target, at time.Time) bool { return now.Sub(at) > maxBlockedDelay })
	}
	spacing := blockedSpacing * time.Duration(max(nodes, 1)*(1+size/blockedUnit))
	delay := min(max(b.booked[to].Sub(now), 0)+spacing, maxBlockedDelay)
	b.booked[to] = now.Add(delay)
	return max(delay, natsio.Jitter(minBlockedDelay))
}

// isBlocked reports whether this node has recently found a destination full.
func (b *blockedPacer) isBlocked(to msgstore.Target, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return now.Sub(b.booked[to]) < 2*minBlockedDelay
}

// blockedDelay returns how long m waits because the destination to is full.
func (q *Queue) blockedDelay(to msgstore.Target, m *message) time.Duration {
	nodes, _ := q.Share("")
	return q.blocked.nextDelay(to, len(m.Data), nodes, time.Now())
}
