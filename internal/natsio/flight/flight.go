// Package flight keeps the requests of many concurrent callers from overwhelming NATS. A [Group] coalesces equal
// requests, a [Grouper] batches different ones, a [Limiter] bounds how many are in flight, and a [Registry] shares a
// resource such as a subscription.
//
// The zero values are ready to use, and a key that no caller is using takes no memory.
package flight

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/outcome"
)

// Registry holds one reference-counted value per key.
type Registry[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	value V
	users int
}

// Acquire returns the value for a key, and calls create if no other caller holds one. create must not block. The caller
// must call release once, which reports whether it was the last holder and therefore has to dispose of the value.
func (r *Registry[K, V]) Acquire(key K, create func() V) (value V, release func() (last bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	if e == nil {
		if r.entries == nil {
			r.entries = map[K]*entry[V]{}
		}
		e = &entry[V]{value: create()}
		r.entries[key] = e
	}
	e.users++
	return e.value, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		if e.users--; e.users == 0 {
			delete(r.entries, key)
		}
		return e.users == 0
	}
}

// Len returns the number of values that are held.
func (r *Registry[K, V]) Len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.entries)
}

// Values returns the values that are held, in no particular order.
func (r *Registry[K, V]) Values() []V {
	r.mu.Lock()
	defer r.mu.Unlock()
	values := make([]V, 0, len(r.entries))
	for _, e := range r.entries {
		values = append(values, e.value)
	}
	return values
}

// Limiter is a semaphore per key. Callers get their permits in the order of their arrival.
type Limiter[K comparable] struct {
	Max int // the number of permits per key; 0 means 1, which makes the Limiter a mutex

	permits Registry[K, chan struct{}]
}

// Acquire waits for a permit, which the caller must release. It fails only if ctx is done first.
func (l *Limiter[K]) Acquire(ctx context.Context, key K) (release func(), err error) {
	permits, leave := l.permits.Acquire(key, func() chan struct{} { return make(chan struct{}, max(l.Max, 1)) })
	if err := takePermit(ctx, permits); err != nil {
		leave()
		return nil, err
	}
	return func() {
		<-permits
		leave()
	}, nil
}

// takePermit prefers a free permit to a done context, so that the request itself can report why it has failed.
func takePermit(ctx context.Context, permits chan<- struct{}) error {
	select {
	case permits <- struct{}{}:
		return nil
	default:
	}
	select {
	case permits <- struct{}{}:
		return nil
	case <-ctx.Done():
		return outcome.Ended(ctx)
	}
}

// Group coalesces concurrent requests that have the same key.
//
// Unlike singleflight, it never hands out the result of a request that started before the call, so sharing does not make
// a read stale. All callers that arrive during one request share the next one.
type Group[K comparable, V any] struct {
	calls Registry[K, *call[V]]
}

type call[V any] struct {
	turn    chan struct{} // a semaphore with one permit, which guards the result
	started atomic.Uint64 // the number of requests so far

	resultOf uint64 // the number of the request that has produced value and err
	value    V
	err      error
}

// Do returns the result of request, or of an equal request that another caller has started in the meantime. The result
// is shared and must not be modified. A request that fails after its own ctx is done is not shared: the next caller
// repeats it.
func (g *Group[K, V]) Do(ctx context.Context, key K, request func() (V, error)) (value V, err error) {
	c, leave := g.calls.Acquire(key, func() *call[V] { return &call[V]{turn: make(chan struct{}, 1)} })
	defer leave()
	startedBefore := c.started.Load()
	if err := takePermit(ctx, c.turn); err != nil {
		return value, err
	}
	defer func() { <-c.turn }()
	if c.resultOf > startedBefore {
		return c.value, c.err
	}
	number := c.started.Add(1)
	if value, err = request(); err == nil || ctx.Err() == nil {
		c.resultOf, c.value, c.err = number, value, err
	}
	return value, err
}

// All runs independent steps concurrently, so that they share their round trips. It waits for all of them, and returns the
// error that running them in order would have returned.
func All(steps ...func() error) error {
	errs := make([]error, len(steps))
	_ = ForEach(len(steps), len(steps), func(i int) error {
		errs[i] = steps[i]()
		return nil
	})
	return cmp.Or(errs...)
}

// ForEach calls f for 0 to n-1, up to limit at a time. It stops at the first error and returns it. If f panics, so does
// the caller, whose handler then fails instead of the process.
func ForEach(limit, n int, f func(i int) error) error {
	if n == 1 { // A new goroutine would first have to grow its stack.
		return f(0)
	}
	return forEachConcurrently(limit, n, f)
}

func forEachConcurrently(limit, n int, f func(i int) error) error {
	var (
		next     atomic.Int64
		failure  atomic.Pointer[error]
		panicked atomic.Pointer[any]
		workers  sync.WaitGroup
	)
	for range min(n, limit) {
		workers.Go(func() {
			defer func() {
				if v := recover(); v != nil {
					panicked.CompareAndSwap(nil, &v)
				}
			}()
			for i := int(next.Add(1)) - 1; i < n && failure.Load() == nil && panicked.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if v := panicked.Load(); v != nil {
		panic(*v)
	}
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}
