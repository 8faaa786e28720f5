package queue

import "context"

// background makes the requests of an event loop on other goroutines, so that the loop never waits for NATS. Each call of
// run sends exactly one callback, which the loop must receive and call.
type background struct {
	ctx       context.Context
	callbacks chan func()
	running   int // the calls of run whose callbacks have not been called
}

// run calls do on a new goroutine, and then calls after with its result on the event loop.
func (b *background) run(do func(context.Context) error, after func(error)) {
	b.running++
	go func() {
		err := do(b.ctx)
		b.callbacks <- func() {
			b.running--
			after(err)
		}
	}()
}

// drain takes the place of an event loop that has exited, until all requests have returned.
func (b *background) drain() {
	for b.running > 0 {
		(<-b.callbacks)()
	}
}
