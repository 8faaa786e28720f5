package queue

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// slotWait is the wait of a delivered message for a handler slot or a permit. It can last as long as a pause or another
// handler, so an operator must be able to see the message and to drop it.
type slotWait struct {
	ctx    context.Context // canceled when the message is dropped or the node starts to leave
	cancel context.CancelFunc
	state  atomic.Int32
}

// The states of a slotWait. It leaves the first one exactly once.
const (
	stillWaiting int32 = iota
	claimed            // by the worker, which starts or returns the message
	dropped
)

func newSlotWait(leaveCtx context.Context) *slotWait {
	w := &slotWait{}
	w.ctx, w.cancel = context.WithCancel(leaveCtx)
	return w
}

// claim ends the wait, and returns false if the message was dropped first. w may be nil.
func (w *slotWait) claim() bool {
	return w == nil || w.state.CompareAndSwap(stillWaiting, claimed) || w.state.Load() == claimed
}

// mayWaitOnNode reports whether e is a work-queue message that can have to wait, although it was pulled for a free slot of
// its kind.
func mayWaitOnNode(e *msgstore.Entry, r *handler.Runner) bool {
	return e.Target == msgstore.Any && r.Lanes == nil && (r.Pool != nil || r.ClusterLimit > 0)
}

// waitContext returns a context that is canceled when m is dropped or the node starts to leave.
func (m *message) waitContext() context.Context {
	if m.wait == nil {
		return m.puller.leaveCtx
	}
	return m.wait.ctx
}

// acquireSlot acquires a handler slot for m. It returns false if the message is dropped or the node starts to leave first.
// For a work-queue message, it also fails if the kind has been paused, or if its shared limit has filled up.
func (m *message) acquireSlot(r *handler.Runner, source handler.Source) (ok bool) {
	switch {
	case source != handler.Work:
		ok = m.turn.AcquireSlot(m.wait.ctx, r, source) == nil
	case r.Pool == nil || m.isRetriedHere:
		ok = r.AcquirePulledSlot(m.waitContext())
	case r.Paused():
	case m.hasSlot:
		m.hasSlot = false
		ok = true
	default:
		ok = r.AcquireSlotSoon(m.waitContext(), source, true)
	}
	if ok && !m.wait.claim() {
		r.ReleaseSlot(source)
		return false
	}
	return ok
}

// Held returns the messages of a work queue or of the mailbox that are on this node, by stream sequence, after it has
// dropped those that the request names.
func (q *Queue) Held(ctx context.Context, request queued.HeldRequest) (map[uint64]queued.Held, error) {
	base, name := msgstore.Mail, q.Naming.NodeConsumer(q.Node)
	if request.Kind != "" {
		base, name = msgstore.Work, q.Naming.WorkConsumer(request.Kind)
	}

	p := q.findPuller(base, name)
	if p == nil {
		return nil, nil
	}

	var held map[uint64]queued.Held
	err := p.callOnLoop(ctx, func() { held = p.describeHeld(request.Drop) })
	return held, err
}

// findPuller returns this node's puller of a consumer, or nil.
func (q *Queue) findPuller(base, name string) *puller {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, p := range q.pullers {
		if p.base == base && p.name() == name {
			return p
		}
	}
	return nil
}

// callOnLoop calls f on the event loop and waits for it. It does nothing if the puller has exited.
func (p *puller) callOnLoop(ctx context.Context, f func()) error {
	returned := make(chan struct{})
	select {
	case p.callbacks <- func() { f(); close(returned) }: // The event loop calls it immediately.
		<-returned
	case <-p.done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// Unstarted returns the messages that wait for a slot on this node: the mail, and the broadcasts and work-queue messages
// by kind. To the server, they look like running ones.
func (q *Queue) Unstarted(ctx context.Context) (mail waiting.Backlog, broadcasts, work waiting.Backlogs) {
	q.mu.Lock()
	pullers := q.pullers
	q.mu.Unlock()
	broadcasts, work = waiting.Backlogs{}, waiting.Backlogs{}
	for _, p := range pullers {
		if p.base != msgstore.Mail && p.base != msgstore.Fanout && p.base != msgstore.Work {
			continue
		}
		add := func(kind string, stored time.Time) {
			switch one := (waiting.Backlog{Messages: 1, Oldest: stored}); p.base {
			case msgstore.Mail:
				mail = mail.Plus(one)
			case msgstore.Work:
				work.Add(kind, one)
			default:
				broadcasts.Add(kind, one)
			}
		}
		_ = p.callOnLoop(ctx, func() { // After an error, nobody waits for the result.
			for _, h := range p.inFlight {
				if h.awaitsSlot() {
					add(h.Kind, h.Time)
				}
			}
			for _, m := range p.overflow.bySeq {
				add(m.line.runner.Name, m.stored)
			}
		})
	}
	return mail, broadcasts, work
}

func (h *inFlightMessage) awaitsSlot() bool {
	return h.running && h.wait != nil && h.wait.state.Load() == stillWaiting
}

func (p *puller) describeHeld(drop []uint64) map[uint64]queued.Held {
	for _, seq := range drop {
		p.dropFromOverflow(seq)
		if h := p.inFlight[seq]; h != nil && h.wait != nil && h.wait.state.CompareAndSwap(stillWaiting, dropped) {
			h.wait.cancel()
		}
	}
	p.returnMessages(p.removeWaiting(func(m *message) bool { return m.wait != nil && m.wait.state.Load() == dropped })...)
	held := make(map[uint64]queued.Held, len(p.inFlight))
	for seq, h := range p.inFlight {
		held[seq] = queued.Held{
			Waiting:   h.awaitsSlot(),
			TooLate:   h.wait != nil && h.wait.state.Load() == claimed && slices.Contains(drop, seq),
			Returning: h.isReturning.Load(),
			BackedUp:  h.running && h.verdict == ack,
		}
	}
	for seq := range p.overflow.bySeq {
		held[seq] = queued.Held{Waiting: true}
	}
	return held
}
