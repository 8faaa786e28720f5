package queue

import (
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// A standalone server stores delivery counts asynchronously. If it runs in this process, a poison message can crash both
// before its delivery is stored, and would never become a dead letter.

const (
	// deliveryFlushTime is how long the server needs to store a delivery. It writes at most every 100 ms.
	deliveryFlushTime = 250 * time.Millisecond
	// crashRecoveryTime is how long after the first delivery the messages of the last crash can still look new. They are at
	// the head of their queues.
	crashRecoveryTime = 2 * time.Second
)

// awaitStoredDelivery delays a message that may have crashed this process together with its server.
func (q *Queue) awaitStoredDelivery(m *message) {
	if !m.Time.Before(q.serverRecovered) {
		return
	}
	now := time.Now()
	q.firstRecovered.CompareAndSwap(nil, &now)
	if m.crashes() > 0 || now.Sub(*q.firstRecovered.Load()) < crashRecoveryTime {
		natsio.Sleep(m.leaveCtx, deliveryFlushTime)
	}
}

// countCrashes returns the crashes that count against m. Nothing has delayed the first one, so the server may have missed it.
func (q *Queue) countCrashes(m *message) int {
	if m.crashes() > 0 && !q.serverRecovered.IsZero() {
		return m.crashes() + 1
	}
	return m.crashes()
}
