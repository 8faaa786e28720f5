package read

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/replicas"
)

// This file has no clock and does no I/O.

// lease is what the latest description of a stream proves about its leader. Its times are local.
type lease struct {
	server string // The lease says nothing about the leader that another server reaches.
	term   term

	asked     time.Time     // when the description was requested
	roundTrip time.Duration // how long the reply has taken

	quorumUntil time.Time // The leader's contact with a majority counts as recent until then.

	// No other server acts as the leader between these times.
	soleFrom, soleUntil time.Time
	isContested         bool // Some replica has not answered the leader recently.
}

// term identifies a leader's time in office.
type term struct {
	leader  string
	elected int64 // in Unix nanoseconds, by the leader's clock
}

// leaderReport is a description of a stream by a leader that has a quorum.
type leaderReport struct {
	info            *jetstream.StreamInfo
	server          string // the ID of the server through which it was requested
	asked, answered time.Time
	trust           trust
}

// certainUntil returns until when no successor can have replaced the server that has described a Raft group, or the zero
// time if that server is no leader.
//
// A follower does not campaign within the election timeout after it has answered, so contact with all of them is a lease.
// Contact with a majority is none, because a follower of nats-server votes for a candidate even directly after a
// heartbeat. As in Raft's ReadIndex, it proves only that there was no successor at the time of that contact.
func certainUntil(group replicas.Group, asked time.Time, length time.Duration) time.Time {
	if age, isUnanimous := group.UnanimityAge(); isUnanimous && age < length {
		return asked.Add(length - age)
	}
	if age, hasQuorum := group.QuorumAge(); hasQuorum {
		return asked.Add(-age)
	}
	return time.Time{}
}

// extend returns the lease that follows from another report.
func (l lease) extend(r leaderReport) lease {
	if r.asked.Before(l.asked) {
		return l
	}
	group := replicas.OfStream(r.info)
	if t := termOf(r.info); t != l.term || r.server != l.server {
		l = lease{server: r.server, term: t}
	}
	age, _ := group.QuorumAge()
	l.asked = r.asked
	l.roundTrip = r.answered.Sub(r.asked)
	l.quorumUntil = r.asked.Add(r.trust.incumbency - age)

	age, isUnanimous := group.UnanimityAge()
	l.isContested = !isUnanimous || age >= r.trust.lease
	if l.isContested {
		return l
	}
	// A replica that has accepted a leader can become its rival only in a later term, from which it never returns. The time
	// between two unanimous reports of one term is therefore covered too.
	if l.soleUntil.IsZero() && len(group.Followers) > 0 {
		l.soleFrom = r.answered
	}
	l.soleUntil = r.asked.Add(r.trust.lease - age)
	return l
}

func termOf(info *jetstream.StreamInfo) (t term) {
	if info.Cluster == nil {
		return t
	}
	t.leader = info.Cluster.Leader
	if since := info.Cluster.LeaderSince; since != nil {
		t.elected = since.UnixNano()
	}
	return t
}

// wasSole reports whether the leader is known to have had no rival during a period.
func (l lease) wasSole(from, to time.Time) bool {
	return !from.Before(l.soleFrom) && to.Before(l.soleUntil)
}

// covers reports whether another report would tell no more about a time.
func (l lease) covers(at time.Time) bool { return at.Before(l.soleUntil) || at.Before(l.asked) }
