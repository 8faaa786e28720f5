package nodelocal

import (
	"context"
	"sync"
)

// services are the functions that run while a node is a member or an observer.
type services struct {
	mu      sync.Mutex
	waiting []func(context.Context)
	start   func(service func(context.Context)) // nil until the node has entered its cluster
	stop    func()
}

// AddService runs a function from the moment that the node is a member or an observer until it has stopped. Unlike a task,
// a service can be added at any time, and keeps running during a graceful shutdown.
func AddService(n Node, service func(context.Context)) {
	s := &n.storage().services
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.start == nil {
		s.waiting = append(s.waiting, service)
		return
	}
	s.start(service)
}

// StartServices is called once, when the node has entered its cluster. The services get only the values of ctx.
func StartServices(ctx context.Context, n Node) {
	s := &n.storage().services
	s.mu.Lock()
	defer s.mu.Unlock()

	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.start = func(service func(context.Context)) { running.Go(func() { service(ctx) }) }
	s.stop = func() {
		cancel()
		running.Wait()
	}

	for _, service := range s.waiting {
		s.start(service)
	}
	s.waiting = nil
}

// StopServices cancels the services and waits for them. Those that are added later never run.
func StopServices(n Node) {
	s := &n.storage().services
	s.mu.Lock()
	s.start = nil
	stop := s.stop
	s.mu.Unlock()

	if stop != nil {
		stop()
	}
}
