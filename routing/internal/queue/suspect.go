package queue

import (
	"strconv"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// maxSuspectWait bounds how long a mailbox message occupies the quarantine without a handler slot, as during a pause.
const maxSuspectWait = time.Minute

// runSuspect runs a message that may crash its node, if the quarantine is vacant. Otherwise the message waits in LATER
// with its count of crashes unchanged or, if LATER is full, on this node. Every path finishes m.
func (q *Queue) runSuspect(m *message, r *handler.Runner) {
	for r.Paused() || !q.quarantine.Enter(m.puller.leaveCtx) {
		m.releaseSlot()
		if m.turn != nil {
			m.turn.Pass()
		}
		delay := delivery.SuspectDelay()
		if !m.wait.claim() || q.PutLater(q.ctx, m.Entry, delay, "", msgstore.HeaderDeliveries, strconv.Itoa(m.crashes())) == nil {
			m.finish(ack)
			return
		}
		if !natsio.Sleep(m.puller.leaveCtx, delay) {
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
