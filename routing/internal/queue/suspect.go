package queue

import (
	"strconv"
	"time"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/store"
)

// maxSuspectWait bounds how long a mailbox message occupies the quarantine without a handler slot, as during a pause.
const maxSuspectWait = time.Minute

// runSuspect runs a message that may crash its node, if the quarantine is vacant. Otherwise the message waits in LATER
// with its count of crashes unchanged or, if LATER is full, on this node. Every path finishes m.
func (q *Queue) runSuspect(m *message, r *handler.Runner) {
	for r.Paused() || !q.quarantine.Enter(m.puller.leaveCtx) {
		if m.turn != nil {
			m.turn.Pass()
		}
		delay := delivery.SuspectDelay()
		if !m.wait.claim() || q.PutLater(q.ctx, m.Entry, delay, "", store.HeaderDeliveries, strconv.Itoa(m.crashes())) == nil {
			m.finish(ack)
			return
		}
		if !streams.Wait(m.puller.leaveCtx, delay) {
			m.finish(q.returnUnstarted(m))
			return
		}
	}
	defer q.quarantine.Leave()
	if m.wait != nil {
		defer time.AfterFunc(maxSuspectWait, m.wait.cancel).Stop()
	}
	q.runHandler(m, r)
}
