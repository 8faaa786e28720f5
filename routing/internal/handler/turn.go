package handler

import (
	"context"
	"sync"
)

// waitLine keeps the messages of one source in FIFO order while they wait for a handler slot.
type waitLine struct {
	mu   sync.Mutex
	last chan struct{} // closed when the most recently added Turn has passed
}

// Turn is a message's position in the wait line of its source. A message acquires a slot only after all earlier
// messages have passed, so with a single slot, messages run in arrival order.
type Turn struct {
	previous  <-chan struct{}
	passed    chan struct{}
	hasPassed bool
}

// JoinWaitLine appends a message to the wait line of a source. The caller must call Pass on the result.
func (r *Runner) JoinWaitLine(s Source) *Turn {
	l := &r.waitLines[s]
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == nil {
		l.last = make(chan struct{})
		close(l.last)
	}
	t := &Turn{previous: l.last, passed: make(chan struct{})}
	l.last = t.passed
	return t
}

// AcquireSlot waits until all earlier messages have passed and then acquires a slot with [Runner.AcquireSlot].
func (t *Turn) AcquireSlot(ctx context.Context, r *Runner, s Source) error {
	select {
	case <-t.previous:
		return r.AcquireSlot(ctx, s)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Pass lets the next message take its turn. Further calls do nothing.
func (t *Turn) Pass() {
	if t.hasPassed {
		return
	}
	t.hasPassed = true
	select {
	case <-t.previous:
		close(t.passed)
	default: // The next message must still wait for the ones before this one.
		go func() {
			<-t.previous
			close(t.passed)
		}()
	}
}
