package handler

import (
	"context"
	"errors"
	"sync"
	"time"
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

const durableSlots, callSlots = 16, 256

// slotWait is how long a message waits for a handler slot before the worker refuses it.
const slotWait = 100 * time.Millisecond

var defaultSlots = [numSources]int{Work: durableSlots, Mail: durableSlots, Call: callSlots, Keyed: durableSlots}

// defaultSlotsOf returns the number of slots of a source. A kind may use all of a pool that it shares.
func defaultSlotsOf(s Source, p *Pool) int {
	switch {
	case p == nil:
		return defaultSlots[s]
	case s == Call:
		return max(defaultSlots[s], p.size)
	}
	return p.size
}

// claimOf returns the claim on the Pool that a slot of a source includes, or nil. A call takes its own in Run.
func (r *Runner) claimOf(s Source) *claim {
	if s == Call {
		return nil
	}
	return r.claims[s]
}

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
		if !r.claimOf(s).acquire(ctx) {
			<-r.slots[s]
			if errors.Is(ctx.Err(), context.DeadlineExceeded) && !r.isPulled(s) { // The message goes back to its dispatcher.
				r.claimOf(s).keepTurn()
			}
			return context.Cause(ctx)
		}
		resumed := r.pause.gateOf(s)
		// The select may acquire a slot even if ctx is done. One that comes just at the deadline is still good.
		if resumed == nil && !errors.Is(ctx.Err(), context.Canceled) {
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
	if !r.tryOwnSlot(s) {
		return false
	}
	if !r.claimOf(s).tryAcquire() {
		<-r.slots[s]
		return false
	}
	return true
}

// AcquireSlotSoon is AcquireSlot for a message that can go to another node instead. It waits for at most slotWait, which
// bridges the gap between two short handlers. A message that counts toward a cluster-wide limit does not wait at all for
// a Pool whose handlers take longer.
func (r *Runner) AcquireSlotSoon(ctx context.Context, s Source, isLimited bool) bool {
	if r.TryAcquireSlot(s) { // One is usually free, and then it needs no timer.
		return true
	}
	if isLimited && r.Pool.hasBeenFullFor(slotWait) {
		if !r.isPulled(s) {
			r.claimOf(s).keepTurn()
		}
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, slotWait)
	defer cancel()
	return r.AcquireSlot(ctx, s) == nil
}

// isPulled reports whether the messages of a source come straight from the work queue.
func (r *Runner) isPulled(s Source) bool { return s == Work && r.Lanes == nil }

// AcquirePulledSlot is AcquireSlot for a message from the work queue, except that it fails if the kind is paused. It waits
// only for a message that has to be retried on this node.
func (r *Runner) AcquirePulledSlot(ctx context.Context) bool {
	if r.Paused() {
		return false
	}
	waited := !r.tryOwnSlot(Work)
	if waited {
		select {
		case r.slots[Work] <- struct{}{}:
		case <-ctx.Done():
			return false
		}
	}
	if !r.claims[Work].acquire(ctx) {
		<-r.slots[Work]
		return false
	}
	if (waited || r.Pool != nil) && r.Paused() {
		r.ReleaseSlot(Work)
		return false
	}
	return true
}

// ReserveSlots lets the work queue of a kind with a Pool compete for slots until the next call, and returns how many are
// reserved for it now. The zero Demand returns all of them to the Pool.
func (r *Runner) ReserveSlots(d Demand) int { return r.claims[Work].reserve(d) }

// TakeReservedSlot is TryAcquireSlot for a message that was pulled after ReserveSlots.
func (r *Runner) TakeReservedSlot() bool {
	if !r.tryOwnSlot(Work) {
		return false
	}
	if !r.claims[Work].takeReserved() {
		<-r.slots[Work]
		return false
	}
	return true
}

// tryOwnSlot is TryAcquireSlot without regard to the Pool.
func (r *Runner) tryOwnSlot(s Source) bool {
	if r.pause.gateOf(s) != nil {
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
func (r *Runner) ReleaseSlot(s Source) {
	r.claimOf(s).release()
	<-r.slots[s]
}

// releaseUsedSlot is ReleaseSlot after a run. A work queue needs no anticipation, because its Demand competes for the Pool.
func (r *Runner) releaseUsedSlot(s Source, lastRun time.Duration, hasSuccessor bool) {
	if r.isPulled(s) {
		r.ReleaseSlot(s)
		return
	}
	r.claimOf(s).releaseAfterRun(lastRun, hasSuccessor)
	<-r.slots[s]
}

// Slots returns the number of handler slots of a source, which is its concurrency limit.
func (r *Runner) Slots(s Source) int { return cap(r.slots[s]) }

// SlotsInUse returns the number of handler slots of a source that are in use.
func (r *Runner) SlotsInUse(s Source) int { return len(r.slots[s]) }

// Running returns the number of running handlers of a source. A message can hold a slot while it still waits for the Pool.
func (r *Runner) Running(s Source) int { return int(r.running[s].Load()) }

// pauseState records whether a kind is paused. The pause of this node stops all sources, and the cluster-wide pause
// stops all but calls.
type pauseState struct {
	mu             sync.Mutex
	cluster        bool
	calls, durable gate      // calls is shut exactly during the pause of this node
	since          time.Time // when the pause of this node began; zero without one
}

// gate is nil while it is open. Otherwise it is a channel that is closed when the gate opens.
type gate chan struct{}

func (g *gate) set(shut bool) {
	switch {
	case shut && *g == nil:
		*g = make(gate)
	case !shut && *g != nil:
		close(*g)
		*g = nil
	}
}

func (p *pauseState) gateOf(s Source) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s == Call {
		return p.calls
	}
	return p.durable
}

func (p *pauseState) localSince() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.since
}

func (p *pauseState) setLocal(paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !paused {
		p.since = time.Time{}
	} else if p.calls == nil {
		p.since = time.Now().UTC()
	}
	p.calls.set(paused)
	p.durable.set(paused || p.cluster)
}

// Pause prevents new handler runs until Resume is called. Running handlers are not interrupted.
func (r *Runner) Pause() { r.pause.setLocal(true) }

// Resume undoes Pause. It does nothing if the kind is not paused, and does not end a cluster-wide pause.
func (r *Runner) Resume() { r.pause.setLocal(false) }

// SetClusterPause begins or ends the cluster-wide pause, and reports whether that is a change.
func (r *Runner) SetClusterPause(paused bool) (changed bool) {
	p := &r.pause
	p.mu.Lock()
	defer p.mu.Unlock()
	changed, p.cluster = p.cluster != paused, paused
	p.durable.set(paused || p.calls != nil)
	return changed
}

// Paused reports whether the kind's durable messages are paused, on this node or in the whole cluster.
func (r *Runner) Paused() bool { return r.Resumed() != nil }

// Resumed returns a channel that is closed when Paused becomes false, or nil if it is false.
func (r *Runner) Resumed() <-chan struct{} { return r.pause.gateOf(Work) }
