package queue

import "time"

// Until its first extension, a new consumer leader would count the ack deadline of a message from when it was stored. An
// old message therefore needs that extension early. Each one is a replicated write, so the messages of a backlog get none
// if they finish within extendAgainDelay.

// planEarlyExtension is called for a message that has just arrived.
func (p *puller) planEarlyExtension(h *inFlightMessage) {
	if p.q.Clock.Since(h.Time) <= p.config.AckWait/2 {
		return
	}
	h.extendFrom = time.Now().Add(extendAgainDelay)
	if p.extendOldAt == nil {
		p.extendOldAt = time.After(extendAgainDelay)
	}
}

// extendOldMessages sends the early extensions that are due.
func (p *puller) extendOldMessages() {
	p.extendOldAt = nil
	now := time.Now()
	for _, h := range p.inFlight {
		switch {
		case h.extendFrom.IsZero() || h.verdict != inProgress:
		case !now.Before(h.extendFrom):
			h.extendFrom = time.Time{}
			p.sendAck(h)
		case p.extendOldAt == nil:
			p.extendOldAt = time.After(extendAgainDelay / 2)
		}
	}
}
