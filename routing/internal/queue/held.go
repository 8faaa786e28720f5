package queue

import (
	"context"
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

// drop ends the wait for an operator, unless a worker has claimed the message. w may be nil.
func (w *slotWait) drop() {
	if w != nil && w.state.CompareAndSwap(stillWaiting, dropped) {
		w.cancel()
	}
}

// is reports whether the wait is in a state. w may be nil, and is then in none.
func (w *slotWait) is(state int32) bool { return w != nil && w.state.Load() == state }

// mayWaitOnNode reports whether e is a work-queue message that can have to wait, although it was pulled for a free slot of
// its kind.
func mayWaitOnNode(e *msgstore.Entry, r *handler.Runner) bool {
	return e.Target == msgstore.Any && r.Lanes == nil && (r.Pool != nil || r.ClusterLimit > 0)
}

// waitContext returns a context that is canceled when m is dropped or the node starts to leave.
func (m *message) waitContext() context.Context {
	if m.wait == nil {
		return m.leaveCtx
	}
	return m.wait.ctx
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
	err := p.callOnLoop(ctx, func() { held = p.dropAndDescribe(request.Drop) })
	return held, err
}

// findPuller returns this node's puller of a consumer, or nil.
func (q *Queue) findPuller(base, name string) *puller {
	for _, p := range q.listPullers() {
		if p.base == base && p.name() == name {
			return p
		}
	}
	return nil
}

// Unstarted returns the messages that wait for a slot on this node: the mail, and the broadcasts and work-queue messages
// by kind. To the server, they look like running ones.
func (q *Queue) Unstarted(ctx context.Context) (mail waiting.Backlog, broadcasts, work waiting.Backlogs) {
	broadcasts, work = waiting.Backlogs{}, waiting.Backlogs{}
	for _, p := range q.listPullers() {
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
			for _, h := range p.inFlight.bySeq {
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
