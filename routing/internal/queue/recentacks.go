package queue

import "time"

// An ack has no reply, which saves a round trip for each message. An election drops the acks that the former
// leader has not replicated, and a reconnect those that were in transit. The release that follows would then run finished
// messages again, so a puller remembers its latest acks and repeats them first.
//
// Only a replicated consumer gets repeated acks. A single server can return with older data, and reuse the sequences.

// ackPipeline is how many acks can be on their way to a healthy leader. Once the leader is gone, nothing is delivered, so
// only the messages that are in flight add to them.
const ackPipeline = 1024

// repeatTicks is the number of ticks that send the verdicts again, because a new leader announces itself before it accepts
// acks. The last of those ticks still precedes the effect of the release.
const repeatTicks = 2

// sentAck is an ack that NATS has not confirmed.
type sentAck struct {
	subject string
	tick    int
}

// recentAcks holds the latest acks of a puller, oldest first.
type recentAcks []sentAck

// add records an ack, and forgets the oldest one beyond limit.
func (r *recentAcks) add(sent sentAck, limit int) {
	if len(*r) >= limit {
		*r = (*r)[1:]
	}
	*r = append(*r, sent)
}

// forgetBefore forgets the acks that were sent before a tick.
func (r *recentAcks) forgetBefore(tick int) {
	for len(*r) > 0 && (*r)[0].tick < tick {
		*r = (*r)[1:]
	}
	if len(*r) == 0 {
		*r = nil // An idle queue needs no memory for this.
	}
}

func (p *puller) rememberAck(subject string) {
	if p.isReplicated.Load() {
		p.recentAcks.add(sentAck{subject, p.ticks}, ackPipeline+p.maxCapacity()+p.maxYields+p.quotas)
	}
}

// forgetOldAcks forgets the acks whose messages would have been redelivered by now if the ack had been lost.
func (p *puller) forgetOldAcks() {
	p.recentAcks.forgetBefore(p.ticks - int(p.config.AckWait/tickInterval))
}

// beginRepeats follows an election or a reconnect.
func (p *puller) beginRepeats() {
	p.repeatVerdicts()
	p.repeatsLeft = repeatTicks
	p.extendAt = time.After(extendAgainDelay)
}

// continueRepeats is called at each tick.
func (p *puller) continueRepeats() {
	if p.repeatsLeft > 0 {
		p.repeatsLeft--
		p.repeatVerdicts()
	}
}

// repeatVerdicts sends everything again that NATS may have dropped.
func (p *puller) repeatVerdicts() {
	for _, sent := range p.recentAcks {
		_ = p.q.NC.Publish(sent.subject, []byte(ack)) // If the connection is down, the next reconnect repeats it.
	}

	p.extendDeadlines()
}
