package queue

import (
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
)

// A handler needs a slot on its node and, if its kind has a cluster-wide limit, a permit. A message must not wait long
// for one while it holds the other: an idle slot is missing for the other kinds of a SharedLimit, and an idle permit for
// the other nodes.

// admit acquires the permit and the slot for m. It returns false, and holds neither, if m has to go back to the server.
func (q *Queue) admit(m *message, r *handler.Runner, source handler.Source) (permit limiter.Permit, ok bool) {
	if source == handler.Work {
		permit, ok = q.admitWork(m, r)
	} else {
		permit, ok = q.admitMail(m, r)
	}

	if ok && !m.wait.claim() { // An operator has dropped it.
		r.ReleaseSlot(source)
		permit.Release(false)
		return limiter.Permit{}, false
	}
	return permit, ok
}

// admitWork admits a work-queue message. Another node can run it, so it gives up if the kind has been paused or its
// shared limit has filled up.
func (q *Queue) admitWork(m *message, r *handler.Runner) (limiter.Permit, bool) {
	endGrace := func() {}
	if m.hasSlot {
		endGrace = releaseAfter(m.permitGrace, m.releaseSlot)
	}
	permit, ok := q.Limiter.Acquire(m.waitContext(), r, handler.Work)
	endGrace()

	if ok && permit.IsLimited() && q.Trusted().Err() != nil { // The other nodes may have stopped counting this one.
		natsio.Sleep(m.leaveCtx, tickInterval) // Otherwise the message would return immediately, again and again.
		ok = false
	}
	if !ok || !m.acquireWorkSlot(r) {
		permit.Release(false)
		return limiter.Permit{}, false
	}
	return permit, true
}

func (m *message) acquireWorkSlot(r *handler.Runner) bool {
	switch {
	case r.Pool == nil || m.isRetriedHere:
		return r.AcquirePulledSlot(m.waitContext())
	case r.Paused():
		return false
	case m.hasSlot:
		m.hasSlot = false
		return true
	}
	return r.AcquireSlotSoon(m.waitContext(), handler.Work, true)
}

// admitMail admits a mailbox message or a broadcast, in arrival order. No other node can run it, so it gives up only if it
// is dropped or the node starts to leave.
func (q *Queue) admitMail(m *message, r *handler.Runner) (limiter.Permit, bool) {
	defer m.turn.Pass()
	ctx := m.waitContext()
	grace := slotGrace
	for m.turn.AcquireSlot(ctx, r, handler.Mail) == nil {
		if !q.Limiter.Covers(r) {
			return limiter.Permit{}, true
		}

		hasSlot := true
		endGrace := releaseAfter(grace, func() {
			hasSlot = false
			r.ReleaseSlot(handler.Mail)
		})
		permit, ok := q.Limiter.Acquire(ctx, r, handler.Mail)
		endGrace()

		if ok && !hasSlot && !r.AcquireSlotSoon(ctx, handler.Mail, true) {
			permit.Release(false)
			grace *= 2 // If both are scarce, a slot must eventually outlast the wait for a permit.
			continue
		}
		if ok && !r.Paused() && q.Trusted().Err() == nil {
			return permit, true
		}

		if ok || hasSlot {
			r.ReleaseSlot(handler.Mail)
		}
		permit.Release(false)
		if !ok || !natsio.Sleep(ctx, tickInterval) {
			break
		}
	}
	return limiter.Permit{}, false
}

// releaseAfter calls release after grace, unless the result is called first. The result waits for a call that has begun.
func releaseAfter(grace time.Duration, release func()) (end func()) {
	released := make(chan struct{})
	timer := time.AfterFunc(grace, func() {
		release()
		close(released)
	})
	return func() {
		if !timer.Stop() {
			<-released
		}
	}
}
