package core

import (
	"context"
	"slices"
	"sync"
)

// TaskList holds functions that a node runs. It is safe for concurrent use.
type TaskList struct {
	mu    sync.Mutex
	tasks []func(context.Context)
}

// Add registers a function.
func (l *TaskList) Add(task func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks = append(l.tasks, task)
}

// All returns the registered functions.
func (l *TaskList) All() []func(context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.tasks)
}

// Services are the functions that run while a node is a member or an observer.
type Services struct {
	mu      sync.Mutex
	waiting []func(context.Context)
	start   func(service func(context.Context)) // nil until the node has entered its cluster
	stop    func()
}

// Add runs a function from the moment that the node is a member or an observer until it has stopped. Unlike a task,
// a service can be added at any time, and keeps running during a graceful shutdown.
func (s *Services) Add(service func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.start == nil {
		s.waiting = append(s.waiting, service)
		return
	}
	s.start(service)
}

// Start is called once, when the node has entered its cluster. The services get only the values of ctx.
func (s *Services) Start(ctx context.Context) {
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

// Stop cancels the services and waits for them. Those that are added later never run.
func (s *Services) Stop() {
	s.mu.Lock()
	s.start = nil
	stop := s.stop
	s.mu.Unlock()

	if stop != nil {
		stop()
	}
}
