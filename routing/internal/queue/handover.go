package queue

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// A work-queue message can be on a node without a slot: because it was prefetched, or because a shared limit is full. It
// moves as soon as another node asks for work. While all are busy it stays, and so keeps its position.

const (
	// stallTime is how long a message waits for a slot before each tick looks for an idle node.
	stallTime = 200 * time.Millisecond
	// maxHoldTime is when prefetched messages are requeued even without one, because this node's handlers may hang.
	maxHoldTime = 10 * time.Second
	// yieldTime is how long a node that has handed a message over pulls none while its shared limit is full.
	yieldTime = 5 * time.Second
)

// handoverState is the event loop's state for handing messages over.
type handoverState struct {
	looking    bool // for an idle node
	yieldUntil time.Time
}

// returnStalled hands over the messages that have waited too long for a slot. During a cluster-wide pause they stay,
// because no other node could run them.
func (p *puller) returnStalled() {
	waited := p.measureStall()
	if waited <= stallTime || p.handover.looking || p.q.IsPaused(p.runner.Name) {
		return
	}
	if waited > maxHoldTime && p.demand == nil {
		p.returnPrefetched()
		return
	}
	var isWanted bool
	p.handover.looking = true
	p.startJob(func(context.Context) error {
		ctx, cancel := context.WithTimeout(p.leaveCtx, natsio.RequestTimeout)
		defer cancel()
		info, err := p.fetchInfo(ctx)
		isWanted = err == nil && info.NumWaiting > 0
		return err
	}, func(error) { // After an error, the next tick asks again.
		p.handover.looking = false
		switch {
		case !isWanted || p.measureStall() <= stallTime:
		case p.demand == nil:
			p.returnPrefetched()
		default:
			p.returnPoolWaiters()
		}
	})
}

// measureStall returns how long the oldest message has waited that could be handed over, or 0 if there is none.
func (p *puller) measureStall() (longest time.Duration) {
	if p.demand != nil {
		if nodes, _ := p.share(); nodes > 1 && p.runner.Pool.IsFull() {
			for _, h := range p.inFlight {
				if h.awaitsSlot() {
					longest = max(longest, time.Since(h.readySince))
				}
			}
		}
		return longest
	}
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	if i := slices.IndexFunc(p.runs.waiting, func(m *message) bool { return m.isPrefetched && !m.readySince.IsZero() }); i >= 0 {
		return time.Since(p.runs.waiting[i].readySince)
	}
	return 0
}

// returnPoolWaiters returns the messages that wait for a slot of a shared limit, along with their cluster-wide permits.
func (p *puller) returnPoolWaiters() {
	p.handover.yieldUntil = time.Now().Add(yieldTime)
	if p.window.outstanding > 0 {
		p.stopPulling() // The request that was seen may be this node's own, so the next tick looks again.
		return
	}
	for _, h := range p.inFlight {
		if h.awaitsSlot() {
			h.wait.cancel()
		}
	}
}

// returnPrefetched requeues the prefetched messages that have not started.
func (p *puller) returnPrefetched() {
	if p.window.outstanding > 0 {
		p.stopPulling() // Otherwise this node would receive them again.
	}
	p.returnMessages(p.removeWaiting(func(m *message) bool { return m.isPrefetched })...)
}

// returnMessages finishes messages that are not in the run queue without running them.
func (p *puller) returnMessages(ms ...*message) {
	for _, m := range ms {
		go func() { m.finish(p.q.returnUnstarted(m)) }()
	}
}

// mayRequeue reports whether m is returned as a copy at the end of its queue. A nak would count as a crash, and hide
// hundreds of messages from operators, because the server does not reveal which ones it has yet to redeliver. The copy
// of a replayed dead letter would not reopen its job.
func (q *Queue) mayRequeue(m *message) bool {
	return m.isPrefetched && q.NC.IsConnected() && !wire.IsReplayID(m.Header.Get(wire.HeaderMsgID))
}
