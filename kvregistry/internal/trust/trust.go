// Package trust computes the time until which a node is trusted: certain that no other node has declared it dead.
// Exclusive work, such as holding a lock, must stop by then. The package has no clock and does no I/O; callers pass
// the time.
//
// Its timeouts are shorter than the corresponding delays of the failure detector. They are measured from when a request
// was sent, so a delayed reply cannot extend the trust too far.
package trust

import "time"

const (
	// Disconnected is how long a node stays trusted without a connection. Other nodes wait for its grace period, which
	// is at least 500 ms.
	Disconnected = 350 * time.Millisecond
	// Unanswered is how long a node stays trusted without a reply from beyond its own NATS server. If that server has
	// lost its routes, other nodes wait 2 s plus the grace period.
	Unanswered = 2250 * time.Millisecond
)

// Trust holds a node's evidence that it is still a member. The zero value is untrusted.
type Trust struct {
	answered       time.Time     // send time of the latest request that got a reply
	answeredInSync time.Time     // the value of answered when the view was last known to be current
	isBehind       bool          // see SetViewCurrent
	extra          time.Duration // see CommittedByCluster
	lost           time.Time     // when the connection was lost, or zero
	congestion
}

// Until returns when the trust expires.
func (t *Trust) Until() time.Time {
	end := t.answered.Add(Unanswered + t.extra)
	if t.isBehind && t.answeredInSync.Before(t.answered) {
		end = t.answeredInSync.Add(Unanswered)
	}
	if lost := t.lost.Add(Disconnected); !t.lost.IsZero() && lost.Before(end) {
		return lost
	}
	return end
}

// Answered records a reply from beyond this node's server to a request sent at the given time. It extends the trust but
// does not restore it once it has expired.
func (t *Trust) Answered(asked, now time.Time) {
	t.recordReply(asked, now)
	t.Committed(asked, now)
}

// Committed is like Answered for a write that a standalone server has committed, whose duration says nothing about that of
// probes.
func (t *Trust) Committed(asked, now time.Time) {
	if now.Before(t.Until()) {
		t.advance(asked)
	}
}

// CommittedByCluster is like Committed for a cluster of servers. There, this node may reach the leader of the heartbeat
// bucket but not that of the member bucket. The trust is therefore extended only by the time that a slow link needs to read
// the record.
func (t *Trust) CommittedByCluster(asked, now time.Time) {
	if now.Before(t.Until()) {
		t.extra = max(t.extra, min(2*now.Sub(asked), asked.Sub(t.answered)))
	}
}

// SetViewCurrent records whether this node receives the changes of members that its peers have seen. If it does not, their
// replies stop counting: a peer can reach both this node and the bucket's leader while the route between those two is broken,
// and the missing change can be a suspicion of this node.
func (t *Trust) SetViewCurrent(isCurrent bool) {
	t.isBehind = !isCurrent
	if isCurrent {
		t.answeredInSync = t.answered
	}
}

// Confirmed records that the bucket listed this node as a live member at the given time. It restores expired trust.
func (t *Trust) Confirmed(asked time.Time) {
	t.advance(asked)
	if asked.After(t.answeredInSync) {
		t.answeredInSync = asked
	}
}

func (t *Trust) advance(asked time.Time) {
	if asked.After(t.answered) {
		t.extra = max(t.extra-asked.Sub(t.answered), 0)
		t.answered = asked
	}
}

// Connected records the state of the connection. A node that reconnects in time stays trusted.
func (t *Trust) Connected(is bool, now time.Time) {
	switch {
	case !is && t.lost.IsZero():
		t.lost = now
	case is && !t.lost.IsZero():
		if !now.Before(t.Until()) {
			t.End()
		}
		t.lost = time.Time{}
	}
}

// End revokes the trust, because the node was declared dead or has left.
func (t *Trust) End() {
	t.answered = time.Time{}
	t.extra = 0
}
