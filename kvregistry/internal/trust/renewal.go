package trust

import "time"

// A node's regular probes normally keep it trusted. If their replies are overdue, it tries to renew the trust with
// further requests. That helps if the replies are lost. If they are merely slow, because NATS is overloaded, the
// requests of all nodes add to the overload and can sustain it, so a node that sees slow replies sends as few as it can.

const (
	// RenewalInterval is the shortest time between two attempts to renew the trust.
	RenewalInterval = Unanswered / 5

	// renewAfter is how old the evidence may get before a renewal is due. Regular probes are sent every second, so they
	// suffice unless their replies take longer than slowReply.
	renewAfter = time.Second + slowReply
	slowReply  = 200 * time.Millisecond
	// A slow reply indicates congestion until a prompt one arrives, or for congestionMemory.
	congestionMemory = 5 * time.Second
	// During congestion, the pause after a confirmation is restFactor times as long as it took, up to maxRest.
	restFactor = 4
	maxRest    = 4 * time.Second

	// Three members probably include one on another server.
	renewalProbes = 3
	// After this many consecutive replies from its own server, a node no longer expects its probes to keep it trusted.
	maxLocalReplies = 2
)

// Renewal is one attempt to renew the trust. The zero value means that there is nothing to do.
type Renewal struct {
	// Confirm asks the bucket whether this node is still a member. The caller reports the end to ConfirmationEnded.
	Confirm bool
	// Probes is the number of other members to probe. Their replies extend the trust while the bucket has no leader.
	Probes int
}

// congestion holds what a node knows about the speed of its requests.
type congestion struct {
	slowUntil time.Time // replies count as slow until this time
	restUntil time.Time // while they do, no confirmation starts before this time
	probed    time.Time // when the latest probe was sent
	confirmed time.Time // when the latest confirmation began

	localReplies int // since the latest reply from beyond this node's server
}

func (c *congestion) recordReply(asked, now time.Time) {
	c.localReplies = 0
	c.slowUntil = time.Time{}
	if now.Sub(asked) > slowReply {
		c.slowUntil = now.Add(congestionMemory)
	}
}

// Probed records that a probe was sent.
func (t *Trust) Probed(now time.Time) { t.probed = now }

// AnsweredLocally records a reply from a member on this node's own server, which does not extend the trust.
func (t *Trust) AnsweredLocally() { t.localReplies++ }

// BeginRenewal returns the requests that the node should send now.
func (t *Trust) BeginRenewal(now time.Time) (r Renewal) {
	if !now.After(t.Until().Add(renewAfter - Unanswered)) {
		return r
	}
	congested := now.Before(t.slowUntil)
	if !congested || !now.Before(t.restUntil) || t.dependsOnBucket(now) {
		r.Confirm = true
		t.confirmed = now
		t.restUntil = now.Add(maxRest)
	}
	switch {
	case !now.Before(t.Until()): // A reply cannot restore expired trust.
	case !congested:
		r.Probes = renewalProbes
	case now.Sub(t.probed) >= RenewalInterval: // A steady flow of slow replies keeps the node trusted.
		r.Probes = 1
	}
	return r
}

// dependsOnBucket reports whether only a new confirmation can keep the node trusted, because no member is left to
// probe on another server. Overdue replies are no such reason: all nodes would then add to an overload.
func (t *Trust) dependsOnBucket(now time.Time) bool {
	isAlone := now.Sub(t.probed) > renewAfter || t.localReplies >= maxLocalReplies
	return now.Before(t.Until()) && isAlone && !t.confirmed.After(t.answered)
}

// ConfirmationEnded records that a confirmation that began at the given time has succeeded or failed.
func (t *Trust) ConfirmationEnded(began, now time.Time) {
	t.restUntil = now.Add(min(restFactor*now.Sub(began), maxRest))
}
