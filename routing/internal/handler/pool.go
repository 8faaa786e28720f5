package handler

import (
	"context"
	"slices"
	"sync"
	"time"
)

// turnLifetime is how long a claim keeps its turn after refusing a message. Every dispatcher offers one again sooner.
const turnLifetime = time.Second

// Pool limits how many handlers of several kinds run at the same time on one node. A handler needs a slot of the pool in
// addition to one of its kind. It is safe for concurrent use.
//
// The slots are shared by max-min fairness between claims, of which there is one for each kind and source. A free slot
// goes to the waiting claim that has the fewest, and among those to the one that has not had one for longest. A backlog
// therefore starves nothing, and a single claim can use the whole pool.
//
// The messages of a dispatcher do not wait on a node, because another node may be free first. Their claim waits in
// their place: see keepTurn.
type Pool struct {
	size int

	mu     sync.Mutex
	free   int // It is 0 while any claim has waiters.
	claims []*claim
	grants uint64 // The number of slots that have been granted.
}

// claim is the share of one kind and source in a Pool, which guards its fields. A nil claim has no limit.
type claim struct {
	pool      *Pool
	running   int
	lastGrant uint64
	waiters   []chan struct{} // In FIFO order. Closing one grants it a slot.

	turnEnds time.Time   // Until then, the claim competes for a slot without a waiter.
	reserved *time.Timer // If not nil, one of the running slots is kept for the next message until the timer fires.
}

// NewPool returns a Pool with size slots.
func NewPool(size int) *Pool { return &Pool{size: size, free: size} }

// Size returns the number of slots.
func (p *Pool) Size() int { return p.size }

// IsFull reports whether no slot is free.
func (p *Pool) IsFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.free == 0
}

// addKind returns the claims of another kind. They are nil if p is.
func (p *Pool) addKind() (claims [numSources]*claim) {
	if p == nil {
		return claims
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range claims {
		claims[s] = &claim{pool: p}
	}
	p.claims = append(p.claims, claims[:]...)
	return claims
}

// tryAcquire takes a slot if one is free.
func (c *claim) tryAcquire() bool {
	if c == nil {
		return true
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	return c.takeFree()
}

// acquire waits for a slot. It returns false if ctx is canceled first.
func (c *claim) acquire(ctx context.Context) bool {
	if c == nil {
		return true
	}
	p := c.pool
	p.mu.Lock()
	if c.takeFree() {
		p.mu.Unlock()
		return true
	}
	granted := make(chan struct{})
	c.waiters = append(c.waiters, granted)
	p.mu.Unlock()
	select {
	case <-granted:
		return true
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(c.waiters, granted); i >= 0 {
		c.waiters = slices.Delete(c.waiters, i, i+1)
	} else { // The slot was granted at the same moment.
		c.passOn()
	}
	return false
}

// keepTurn lets the claim compete for one slot on behalf of a refused message that will be offered again.
func (c *claim) keepTurn() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.turnEnds = time.Now().Add(turnLifetime)
}

// release returns a slot.
func (c *claim) release() {
	if c == nil {
		return
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.passOn()
}

// demand returns how many messages of the claim its node should hold: those that run, and the kind's part of the free
// slots. Without a free slot, one message may wait, so that the claim competes for the next one.
func (c *claim) demand(mayWait bool) int {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free == 0 && !mayWait {
		return c.running
	}
	kinds := len(p.claims) / int(numSources)
	return c.running + max(p.free/kinds, 1)
}

// takeFree takes a slot if one is free or reserved for c. The caller must hold the lock of the pool.
func (c *claim) takeFree() bool {
	p := c.pool
	if c.reserved != nil {
		c.reserved.Stop()
		c.reserved = nil
		return true
	}
	if p.free == 0 {
		return false
	}
	p.free--
	p.grants++
	c.running++
	c.lastGrant = p.grants
	c.turnEnds = time.Time{}
	return true
}

// passOn gives a slot of c to the claim whose turn it is, or leaves it free. The caller must hold the lock of the pool.
func (c *claim) passOn() {
	c.running--
	c.pool.free++
	var next *claim
	for _, other := range c.pool.claims {
		if other.isWaiting() && (next == nil || other.precedes(next)) {
			next = other
		}
	}
	switch {
	case next == nil:
	case len(next.waiters) == 0:
		next.reserve()
	case next.takeFree():
		close(next.waiters[0])
		next.waiters = next.waiters[1:]
	}
}

func (c *claim) isWaiting() bool {
	return len(c.waiters) > 0 || c.reserved == nil && !c.turnEnds.IsZero() && time.Now().Before(c.turnEnds)
}

// reserve takes a free slot for the claim's next message, and passes it on if none has come by the end of the turn. The
// caller must hold the lock of the pool.
func (c *claim) reserve() {
	left := time.Until(c.turnEnds)
	c.takeFree()
	var timer *time.Timer
	timer = time.AfterFunc(left, func() {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if c.reserved == timer {
			c.reserved = nil
			c.passOn()
		}
	})
	c.reserved = timer
}

func (c *claim) precedes(other *claim) bool {
	return c.running < other.running || c.running == other.running && c.lastGrant < other.lastGrant
}
