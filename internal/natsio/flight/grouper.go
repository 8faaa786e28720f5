package flight

import (
	"context"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	// MaxGroupSize keeps a group well within RequestTimeout and the server's limits.
	MaxGroupSize = 500
	// maxYields bounds how long a steady stream of requests can put off the next group.
	maxYields = 4
	// VerdictLifetime is how long a finding counts that groups are faster than individual requests, slower, or refused.
	VerdictLifetime = 5 * time.Second
)

// Grouper merges concurrent requests into groups. A request waits only while others are in flight, unless the queue
// lingers, and for individual ones at most RequestTimeout. At most one group is in flight, on a goroutine of its own. The
// zero value is ready to use.
type Grouper[In, Out any] struct {
	mu         sync.Mutex
	queue      []*GroupedRequest[In, Out]
	individual int       // the number of individual requests in flight
	sending    bool      // whether a group is in flight
	offUntil   time.Time // until when no request is queued
	linger     linger
	wakeUp     *time.Timer // fires when the queue has stopped lingering
}

// GroupPolicy says when a Grouper merges requests. A queue follows the policy of its oldest request.
type GroupPolicy struct {
	Busy       int  // the number of individual requests in flight from which further ones queue up
	MinSize    int  // the size from which a group is worth its cost
	MayLinger  bool // whether this request may be delayed until more have arrived
	MayAbandon bool // whether the caller may give up while its group is in flight, which is safe only for a read
}

// runningGroup is a group whose sender has not returned. The lock of its Grouper guards it.
type runningGroup struct {
	wanted int // the number of its requests that are not abandoned
	cancel context.CancelFunc
}

// GroupedRequest is one request of a group.
type GroupedRequest[In, Out any] struct {
	In In

	ctx       context.Context
	policy    GroupPolicy
	queuedAt  time.Time
	sendGroup GroupSender[In, Out]
	release   func() // called once the caller may read the fields below
	isAwaited bool   // whether the caller is in Send

	group       *runningGroup // nil unless the request is in flight in a group
	isAbandoned atomic.Bool

	Out      Out
	Answered bool
	Lost     error // why it is unknown whether a group has carried out the request
}

// GroupSender sends a group, sets the answers, and returns how long to send no further group. Many callers depend on it, so
// its context is canceled only once all have abandoned it, and it needs a timeout.
type GroupSender[In, Out any] func(context.Context, []*GroupedRequest[In, Out]) (pause time.Duration)

// Send returns the answer that sendGroup has set for in, and otherwise the result of sendAlone, which gets the error that
// sendGroup has set.
func (g *Grouper[In, Out]) Send(
	ctx context.Context, p GroupPolicy, in In, sendAlone func(lost error) (Out, error), sendGroup GroupSender[In, Out],
) (out Out, err error) {
	patience := time.Duration(math.MaxInt64)
	if deadline, ok := ctx.Deadline(); ok { // A group may take RequestTimeout, and must not overrun the deadline.
		patience = time.Until(deadline) - natsio.RequestTimeout
	}
	if patience <= 0 || ctx.Err() != nil {
		return sendAlone(nil)
	}
	ready := make(chan struct{})
	r := &GroupedRequest[In, Out]{In: in, ctx: ctx, policy: p, sendGroup: sendGroup, isAwaited: true}
	r.release = func() { close(ready) }
	g.update(func() { g.enqueue(r) })
	if !g.awaitRelease(ctx, ready, patience) {
		switch {
		case !g.withdraw(r):
			if !g.awaitDispatched(r, ready) {
				return out, outcome.Ended(ctx)
			}
		case ctx.Err() != nil:
			return out, outcome.Ended(ctx)
		default:
			return sendAlone(nil)
		}
	}
	if r.Answered {
		return r.Out, nil
	}
	defer g.update(func() { g.individual-- })
	return sendAlone(r.Lost)
}

// Submit is Send for a caller that does not wait. It calls done exactly once, which must not block. If there is no
// answer, it is up to the caller to send the request again.
func (g *Grouper[In, Out]) Submit(
	ctx context.Context, p GroupPolicy, in In, sendGroup GroupSender[In, Out], done func(out Out, answered bool),
) {
	r := &GroupedRequest[In, Out]{In: in, ctx: ctx, policy: p, sendGroup: sendGroup}
	r.release = func() { done(r.Out, r.Answered) }
	g.update(func() { g.enqueue(r) })
}

// enqueue adds a request to the queue. The caller must hold the lock.
func (g *Grouper[In, Out]) enqueue(r *GroupedRequest[In, Out]) {
	now := time.Now()
	r.queuedAt = now
	g.queue = append(g.queue, r)
	if !g.linger.add(len(g.queue), r.policy.MayLinger && !now.Before(g.offUntil), now) {
		return
	}
	if g.wakeUp == nil {
		g.wakeUp = time.AfterFunc(lingerGap, func() { g.update(func() {}) })
	} else {
		g.wakeUp.Reset(lingerGap)
	}
}

// awaitRelease is awaitClose for a queued request.
func (g *Grouper[In, Out]) awaitRelease(ctx context.Context, ready <-chan struct{}, patience time.Duration) bool {
	if patience > natsio.RequestTimeout {
		if awaitClose(ctx, ready, natsio.RequestTimeout) {
			return true
		}
		patience -= natsio.RequestTimeout
		g.update(func() {}) // The requests ahead may be retried for as long as NATS is down.
	}
	return awaitClose(ctx, ready, patience)
}

// awaitDispatched waits for the release of a request that has left the queue. It returns false if it has abandoned the
// request instead.
func (g *Grouper[In, Out]) awaitDispatched(r *GroupedRequest[In, Out], ready <-chan struct{}) bool {
	if !r.policy.MayAbandon {
		<-ready // A write must not be sent after its caller has given up.
		return true
	}

	select {
	case <-ready:
		return true
	case <-r.ctx.Done():
	}

	if hasOtherCallers := g.abandon(r); !hasOtherCallers {
		<-ready // The group has finished or is canceled, and must not outlive its last caller.
	}
	return !r.isAbandoned.Load()
}

// awaitClose reports whether c is closed before ctx is done and the timeout has passed.
func awaitClose(ctx context.Context, c <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-c:
		return true
	default:
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// update applies change under the lock, and then dispatches the queued requests that can proceed.
func (g *Grouper[In, Out]) update(change func()) {
	g.mu.Lock()
	change()
	alone := g.dispatchQueue()
	g.mu.Unlock()
	for _, r := range alone {
		r.release()
	}
}

// dispatchQueue starts the next group, or returns the requests that proceed without one. The caller must hold the lock.
func (g *Grouper[In, Out]) dispatchQueue() (alone []*GroupedRequest[In, Out]) {
	if g.sending || len(g.queue) == 0 || g.linger.holds(time.Now()) {
		return nil
	}
	p := g.queue[0].policy
	switch off := time.Until(g.offUntil) > 0; {
	case len(g.queue) >= p.MinSize && !off:
		size := min(len(g.queue), MaxGroupSize)
		g.startGroup(g.queue[:size])
		g.queue = slices.Clone(g.queue[size:])
		g.sending = true
	case g.individual < p.Busy, off, time.Since(g.queue[0].queuedAt) >= natsio.RequestTimeout:
		alone, g.queue = g.queue, nil
		g.countIndividual(alone)
	}
	return alone
}

// countIndividual counts the requests that Send is about to send alone. The caller must hold the lock.
func (g *Grouper[In, Out]) countIndividual(requests []*GroupedRequest[In, Out]) {
	for _, r := range requests {
		if r.isAwaited && !r.Answered && !r.isAbandoned.Load() {
			g.individual++
		}
	}
}

// abandon gives up a request if its group is still in flight, and cancels the group unless other callers wait for it.
func (g *Grouper[In, Out]) abandon(r *GroupedRequest[In, Out]) (hasOtherCallers bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.group == nil {
		return false
	}

	r.isAbandoned.Store(true)
	r.group.wanted--
	if r.group.wanted == 0 {
		r.group.cancel()
	}
	return r.group.wanted > 0
}

// withdraw removes a request from the queue. It returns false if the request has already been dispatched.
func (g *Grouper[In, Out]) withdraw(r *GroupedRequest[In, Out]) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.queue, r)
	if i >= 0 {
		g.queue = slices.Delete(g.queue, i, i+1)
	}
	return i >= 0
}

// startGroup sends a group on a new goroutine. The caller must hold the lock.
func (g *Grouper[In, Out]) startGroup(group []*GroupedRequest[In, Out]) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(group[0].ctx))
	running := &runningGroup{wanted: len(group), cancel: cancel}
	for _, r := range group {
		r.group = running
	}

	go func() {
		defer cancel()
		g.runGroup(ctx, group)
	}()
}

func (g *Grouper[In, Out]) runGroup(ctx context.Context, group []*GroupedRequest[In, Out]) {
	pause := group[0].sendGroup(ctx, group)
	if ctx.Err() != nil {
		pause = 0 // The failure of a canceled group says nothing about the server.
	}

	g.update(func() {
		for _, r := range group {
			r.group = nil
		}
		g.offUntil = time.Now().Add(pause)
		g.countIndividual(group)
	})
	for _, r := range group {
		r.release()
	}
	g.yieldToCallers()
	g.update(func() { g.sending = false })
}

// yieldToCallers lets the callers of a finished group queue their next requests. They would otherwise just miss the next
// group, and form two alternating ones of half the size.
func (g *Grouper[In, Out]) yieldToCallers() {
	for range maxYields {
		before := g.countQueued()
		runtime.Gosched()
		if g.countQueued() == before {
			return
		}
	}
}

func (g *Grouper[In, Out]) countQueued() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.queue)
}
