package handler

import (
	"context"
	"sync"
)

// Source identifies how a message reached the node. Each source has its own pool of handler slots, so that a backlog
// from one source cannot starve the others.
type Source int

// The sources of messages.
const (
	Work  Source = iota // the work queue of the kind
	Mail                // this node's mailbox, and broadcasts
	Call                // calls and at-most-once messages
	Keyed               // keyed messages
	numSources
)

var defaultSlots = [numSources]int{Work: 16, Mail: 16, Call: 256, Keyed: 16}

// semaphore is a pool of handler slots. It holds one element for each slot in use.
type semaphore chan struct{}

// AcquireSlot acquires a handler slot. It blocks while all slots are in use or the kind is paused, and returns the cause of
// ctx if that is canceled first. After a nil result, the caller must call Run or Leave.
func (r *Runner) AcquireSlot(ctx context.Context, s Source) error {
	for {
		select {
		case r.slots[s] <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		resumed := r.Resumed()
		if resumed == nil && ctx.Err() == nil { // The select may acquire a slot even if ctx is done.
			return nil
		}
		r.ReleaseSlot(s)
		select {
		case <-resumed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// TryAcquireSlot acquires a handler slot without blocking. It returns false if none is free or the kind is paused. After
// true, the caller must call Run or Leave.
func (r *Runner) TryAcquireSlot(s Source) bool {
	if r.Paused() {
		return false
	}
	select {
	case r.slots[s] <- struct{}{}:
		return true
	default:
		return false
	}
}

// ReleaseSlot releases a slot that was acquired but not passed on to Run.
func (r *Runner) ReleaseSlot(s Source) { <-r.slots[s] }

// Slots returns the number of handler slots of a source, which is its concurrency limit.
func (r *Runner) Slots(s Source) int { return cap(r.slots[s]) }

// SlotsInUse returns the number of handler slots of a source that are in use.
func (r *Runner) SlotsInUse(s Source) int { return len(r.slots[s]) }

// pauseState records whether a kind is paused.
type pauseState struct {
	mu      sync.Mutex
	resumed chan struct{} // closed by Resume; nil if the kind is not paused
}

// Pause prevents new handler runs until Resume is called. Running handlers are not interrupted.
func (r *Runner) Pause() {
	r.pause.mu.Lock()
	defer r.pause.mu.Unlock()
	if r.pause.resumed == nil {
		r.pause.resumed = make(chan struct{})
	}
}

// Resume lets handlers start again after Pause. It does nothing if the kind is not paused.
func (r *Runner) Resume() {
	r.pause.mu.Lock()
	defer r.pause.mu.Unlock()
	if r.pause.resumed != nil {
		close(r.pause.resumed)
		r.pause.resumed = nil
	}
}

// Paused reports whether the kind is paused.
func (r *Runner) Paused() bool { return r.Resumed() != nil }

// Resumed returns a channel that the next Resume closes, or nil if the kind is not paused.
func (r *Runner) Resumed() <-chan struct{} {
	r.pause.mu.Lock()
	defer r.pause.mu.Unlock()
	return r.pause.resumed
}
