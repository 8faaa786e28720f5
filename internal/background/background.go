// Package background ties goroutines to the lifetime of a node, for packages that cannot reach the node's fields.
package background

import (
	"context"

	"github.com/catga/catga-go/internal/flight"
)

// Owner is a node. Its channel is closed when it has stopped.
type Owner interface{ Done() <-chan struct{} }

// running has an entry for each owner with goroutines. The last one to return closes the channel.
var running flight.Registry[Owner, chan struct{}]

func join(owner Owner) (idle <-chan struct{}, leave func()) {
	done, release := running.Acquire(owner, func() chan struct{} { return make(chan struct{}) })
	return done, func() {
		if release() {
			close(done)
		}
	}
}

// Go calls f in a new goroutine, with a context that is canceled when owner stops.
func Go(owner Owner, f func(context.Context)) {
	_, leave := join(owner)
	go func() {
		defer leave()
		f(ownerContext{context.Background(), owner})
	}()
}

// Wait blocks until the goroutines of an owner that has stopped have returned.
func Wait(owner Owner) {
	idle, leave := join(owner)
	leave()
	<-idle
}

type ownerContext struct {
	context.Context
	owner Owner
}

func (c ownerContext) Done() <-chan struct{} { return c.owner.Done() }

func (c ownerContext) Err() error {
	select {
	case <-c.Done():
		return context.Canceled
	default:
		return nil
	}
}
