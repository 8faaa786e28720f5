package kvregistry

import (
	"context"
	"sync"
	"time"
)

// pollIntervalPerLock stretches lockPollInterval when a node awaits or watches many locks, which limits it to 20 polls per
// second.
const pollIntervalPerLock = 50 * time.Millisecond

// coalescer lets concurrent callers share one request per key. Unlike singleflight, a caller only receives the result of
// a request that started after its own call, so the result is as fresh as that of an unshared request. The zero value is
// ready to use.
type coalescer[T any] struct {
	mu      sync.Mutex
	running map[string]*flight[T]
}

// flight is one request of a coalescer.
type flight[T any] struct {
	done      chan struct{}
	value     T
	err       error
	abandoned bool       // its caller's context was canceled, so the result is of no use to others
	next      *flight[T] // the request shared by the callers that arrived during this one
}

// do returns the result of request, or that of another caller's request for the same key. shared tells which.
func (c *coalescer[T]) do(ctx context.Context, key string, request func() (T, error)) (value T, shared bool, err error) {
	for previous := (*flight[T])(nil); ; {
		f, isNew := c.joinFlight(key, previous)
		if isNew {
			f.value, f.err = request()
			f.abandoned = ctx.Err() != nil
			c.mu.Lock()
			delete(c.running, key)
			c.mu.Unlock()
			close(f.done)
			return f.value, false, f.err
		}
		select {
		case <-f.done:
		case <-ctx.Done():
			return value, true, context.Cause(ctx)
		}
		if previous != nil && !f.abandoned {
			return f.value, true, f.err
		}
		previous = f
	}
}

// joinFlight returns the successor of previous, or else the running flight, or else a new one that the caller must run.
func (c *coalescer[T]) joinFlight(key string, previous *flight[T]) (f *flight[T], isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if previous != nil && previous.next != nil {
		return previous.next, false
	}
	if f = c.running[key]; f == nil {
		if c.running == nil {
			c.running = map[string]*flight[T]{}
		}
		f, isNew = &flight[T]{done: make(chan struct{})}, true
		c.running[key] = f
	}
	if previous != nil {
		previous.next = f
	}
	return f, isNew
}

// lockUsers is the state shared by this node's callers that await or watch one lock.
type lockUsers struct {
	count int // guarded by lockTable.mu

	// turn is a semaphore. Only the waiter that holds it talks to NATS; the others queue behind it.
	turn chan struct{}

	mu       sync.Mutex
	released chan struct{} // closed and replaced whenever an attempt or a term for this lock ends
	holders  string        // the names of the holders that the last attempt found
	watch    *holderWatch  // nil while nobody watches
}

// lockTable holds the lockUsers of every lock that is in use on this node. The zero value is ready to use.
type lockTable struct {
	mu     sync.Mutex
	byName map[string]*lockUsers
}

// use returns the shared state of a lock. The caller must call done when it has finished with the lock.
func (t *lockTable) use(name string) (u *lockUsers, done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u = t.byName[name]; u == nil {
		if t.byName == nil {
			t.byName = map[string]*lockUsers{}
		}
		u = &lockUsers{turn: make(chan struct{}, 1), released: make(chan struct{})}
		t.byName[name] = u
	}
	u.count++
	return u, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if u.count--; u.count == 0 {
			delete(t.byName, name)
		}
	}
}

// pollInterval returns how often a lock should be read again in case a notification was lost.
func (t *lockTable) pollInterval() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(lockPollInterval, time.Duration(len(t.byName))*pollIntervalPerLock)
}

// signalRelease wakes the callers that are trying to acquire the named lock.
func (t *lockTable) signalRelease(name string) {
	u, done := t.use(name)
	defer done()
	u.mu.Lock()
	defer u.mu.Unlock()
	close(u.released)
	u.released = make(chan struct{})
}

func (u *lockUsers) releasedSignal() <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.released
}

func (u *lockUsers) setHolders(names string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.holders = names
}

// awaitTurn queues the caller behind the other waiters for at most wait. A caller whose wait is over proceeds out of
// turn, because it needs one attempt of its own to learn whether the lock is held.
func (u *lockUsers) awaitTurn(ctx context.Context, wait time.Duration) (endTurn func(), err error) {
	waitOver := time.NewTimer(wait)
	defer waitOver.Stop()
	select {
	case u.turn <- struct{}{}:
		if ctx.Err() == nil {
			return func() { <-u.turn }, nil
		}
		<-u.turn
	case <-waitOver.C:
		return func() {}, nil
	case <-ctx.Done():
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return nil, canceledWhileHeld(ctx, u.holders)
}
