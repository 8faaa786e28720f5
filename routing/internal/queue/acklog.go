package queue

import "time"

// This file has no clock and does no I/O.

// ackPipeline is how many acks can be on their way to a healthy leader. Once the leader is gone, nothing is delivered, so
// only the messages that are in flight add to them.
const ackPipeline = 1024

// ackLog remembers a puller's recent acks, because NATS may have dropped them.
//
// An ack has no reply, which saves a round trip for each message. An election drops the acks that the former leader has
// not replicated, and a reconnect those that were in transit. The release that follows would then run finished messages
// again, so a puller repeats its recent acks first. deadlines decides when.
//
// A purge or a shutdown has the latest ack confirmed, which covers the earlier ones.
type ackLog struct {
	limit     int       // the most acks that recent holds
	keepTicks int       // for how long
	recent    []sentAck // oldest first

	latest  string // the reply subject of the latest ack, until its confirmation has succeeded
	untried string // the same, until its confirmation has been tried
}

type sentAck struct {
	subject string
	tick    int
}

// newAckLog returns the log of a puller with up to maxInFlight messages. It keeps an ack for one ack deadline, after which
// the message would have been redelivered if the ack had been lost.
func newAckLog(maxInFlight int, ackWait time.Duration) ackLog {
	return ackLog{limit: ackPipeline + maxInFlight, keepTicks: int(ackWait / tickInterval)}
}

// remember adds an ack to the recent ones. Only a replicated consumer gets repeated acks, because a single server can return
// with older data, and reuse the sequences.
func (l *ackLog) remember(subject string, isReplicated bool, tick int) {
	if !isReplicated {
		return
	}

	if len(l.recent) >= l.limit {
		l.recent = l.recent[1:]
	}
	l.recent = append(l.recent, sentAck{subject, tick})
}

// forgetOld is called at each tick.
func (l *ackLog) forgetOld(tick int) {
	for len(l.recent) > 0 && l.recent[0].tick < tick-l.keepTicks {
		l.recent = l.recent[1:]
	}
	if len(l.recent) == 0 {
		l.recent = nil // An idle queue needs no memory for this.
	}
}

// setLatest records the ack that the next confirmation repeats.
func (l *ackLog) setLatest(subject string) {
	l.latest = subject
	l.untried = subject
}

// takeUntried returns the ack to confirm, or "". It returns each only once, because a recreated consumer would never reply.
func (l *ackLog) takeUntried() string {
	subject := l.untried
	l.untried = ""
	return subject
}

// noteConfirmed records that NATS has confirmed an ack.
func (l *ackLog) noteConfirmed(subject string) {
	if l.latest == subject {
		l.latest = ""
	}
}
