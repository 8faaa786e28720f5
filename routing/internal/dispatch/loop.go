package dispatch

import (
	"context"
	"sync"
	"time"
)

// Loop connects an event loop, which owns its state and never blocks on I/O, to the goroutines that do the I/O for it.
// They hand it callbacks, which it receives from Results and calls. An error from a callback ends the loop.
type Loop struct {
	ctx     context.Context
	calls   context.Context // see CallContext
	cancel  context.CancelFunc
	results chan func() error
	wg      sync.WaitGroup
}

// NewLoop returns a Loop that lasts until ctx is canceled or Stop is called, and in which buffer callbacks can wait.
func NewLoop(ctx context.Context, buffer int) *Loop {
	ctx, cancel := context.WithCancel(ctx)
	calls, cancelCalls := context.WithDeadline(ctx, time.Now().AddDate(10, 0, 0))
	cancelBoth := func() {
		cancel()
		cancelCalls()
	}
	return &Loop{ctx: ctx, calls: calls, cancel: cancelBoth, results: make(chan func() error, buffer)}
}

// Context returns the context for the I/O of the loop. It has no deadline, so a request that NATS loses ends with its own
// timeout.
func (l *Loop) Context() context.Context { return l.ctx }

// CallContext returns the context for an RPC that must last as long as its handler, and not time out after 30 s.
func (l *Loop) CallContext() context.Context { return l.calls }

// Results yields the callbacks that the event loop must call.
func (l *Loop) Results() <-chan func() error { return l.results }

// Go calls do in a new goroutine, and has the event loop call the callback that do returns. The callback is dropped once
// the loop has stopped, because do was then canceled, and its error says nothing about the state in NATS.
func (l *Loop) Go(do func() (apply func() error)) {
	l.wg.Go(func() { l.Post(l.ctx, do()) })
}

// Post hands a callback to the event loop. It returns false if ctx is canceled or the loop stops first.
func (l *Loop) Post(ctx context.Context, apply func() error) bool {
	if ctx.Err() != nil || l.ctx.Err() != nil {
		return false
	}
	select {
	case l.results <- apply:
		return true
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
	return false
}

// Visit has the event loop call visit, and reports whether it did before ctx was canceled or the loop stopped. visit is
// never running or about to run when Visit returns, so it may write to the caller's variables.
func (l *Loop) Visit(ctx context.Context, visit func()) bool {
	turn, done := make(chan struct{}, 1), make(chan struct{})
	turn <- struct{}{} // Whoever takes this decides whether visit runs.
	if !l.Post(ctx, func() error {
		select {
		case <-turn:
			defer close(done)
			visit()
		default:
		}
		return nil
	}) {
		return false
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
	select {
	case <-turn:
		return false
	case <-done:
		return true
	}
}

// Stop cancels the loop's context.
func (l *Loop) Stop() { l.cancel() }

// Wait stops the loop and waits for the goroutines of Go.
func (l *Loop) Wait() {
	l.cancel()
	l.wg.Wait()
}
