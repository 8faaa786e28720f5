package queue

import "time"

// A replicated consumer writes the start and the end of every pull request to its Raft log. An idle puller therefore watches
// the queue instead, with a long request for one byte. No message fits, so the server ends the request as soon as it could
// deliver one, and keeps the message. A node that hangs or has crashed thus delays nothing, however long its request lasts.
// Heartbeats show that the server still has the request, and cost no write.

const (
	// idleAfter is how long after its last message a puller begins to watch. The next message then takes one more round trip.
	idleAfter   = 30 * time.Second
	watchExpiry = time.Hour // ends the requests that a puller has abandoned
	// watchEnded is the status with which the server ends a watch because it has a message.
	watchEnded = "Message Size Exceeds MaxBytes"
)

// idleState says whether a puller watches its queue.
type idleState struct {
	isIdle       bool
	lastDelivery time.Time
}

// sendWatch sends a request that ends when the queue has a message.
func (p *puller) sendWatch() { p.sendPull(1, watchExpiry, 1) }

// noteExpiredPull makes the puller idle if that saves writes.
func (p *puller) noteExpiredPull() {
	p.idleness.isIdle = p.isReplicated.Load() && time.Since(p.idleness.lastDelivery) >= idleAfter
}
