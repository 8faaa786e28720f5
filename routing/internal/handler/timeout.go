package handler

import (
	"context"
	"sync"
	"time"
)

// lazyDeadlineContext is a context with a deadline that creates its timer only when Done, Err or Value is first called.
// Most handlers return without calling any of them.
type lazyDeadlineContext struct {
	parent   context.Context
	deadline time.Time

	mu      sync.Mutex
	inner   context.Context // nil until first needed
	cancel  context.CancelFunc
	stopped bool // whether the handler has returned
}

func (t *lazyDeadlineContext) Deadline() (time.Time, bool) { return t.deadline, true }
func (t *lazyDeadlineContext) Done() <-chan struct{}       { return t.innerContext().Done() }
func (t *lazyDeadlineContext) Err() error                  { return t.innerContext().Err() }
func (t *lazyDeadlineContext) Value(key any) any           { return t.innerContext().Value(key) }

func (t *lazyDeadlineContext) innerContext() context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inner == nil {
		t.inner, t.cancel = context.WithDeadline(t.parent, t.deadline)
		if t.stopped {
			t.cancel()
		}
	}
	return t.inner
}

func (t *lazyDeadlineContext) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.inner != nil {
		t.cancel()
	}
}
