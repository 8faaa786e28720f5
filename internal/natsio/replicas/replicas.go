// Package replicas interprets what the leader of a Raft group reports about its followers. It is the only package that
// does. It has no clock and does no I/O.
package replicas

import (
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// How long a follower may be silent. A leader sends a heartbeat every second, but skips the one that follows a write.
const (
	// AbsentAfter covers one heartbeat. A server that is away for longer may have missed a change of configuration.
	AbsentAfter = 1250 * time.Millisecond
	// HeardWithin covers a skipped heartbeat too, so a healthy follower is never silent for longer.
	HeardWithin = 2 * time.Second
	// frozenAfter is the default election timeout. A running server that is silent for longer ignores its leader.
	frozenAfter = 4 * time.Second
	// SilentAfter outlasts an election, so that an operator is not alarmed by one.
	SilentAfter = 10 * time.Second
)

// maxLag is how many writes a healthy follower may lack. Under load, the slowest one always lacks a few.
const maxLag = 1000

// Group is the Raft group of a stream or a consumer, as one of its servers has described it.
type Group struct {
	Followers []Follower
	// FromLeader is false if the server does not lead the group. It knows nothing about the followers then.
	FromLeader bool
}

// Follower is a replica other than the leader.
type Follower struct {
	Name string
	// Silence is the time since its last answer to this leader, or since the election if it has not answered.
	Silence time.Duration
	Lag     uint64 // the number of committed writes that it lacks
	Offline bool   // The leader's server has lost contact with its server.
	Voting  bool   // It is false while the replica is being added.

	lastContact time.Duration // Unlike Silence, it can reach back before the election.
	hadContact  bool
	isCurrent   bool
}

// OfStream returns the group of a stream.
func OfStream(info *jetstream.StreamInfo) Group { return OfReport(info.Cluster, info.TimeStamp) }

// OfConsumer returns the group of a consumer.
func OfConsumer(info *jetstream.ConsumerInfo) Group { return OfReport(info.Cluster, info.TimeStamp) }

// OfReport returns the group that a server has described at the given time, by its own clock.
func OfReport(report *jetstream.ClusterInfo, at time.Time) Group {
	if report == nil {
		return Group{FromLeader: true}
	}
	g := Group{FromLeader: report.Leader != ""}
	for _, peer := range report.Replicas {
		if peer.Name == report.Leader { // A server lists all members but itself.
			g.FromLeader = false
		}
		f := Follower{
			Name:        nameOf(peer),
			Silence:     peer.Active,
			Lag:         peer.Lag,
			Offline:     peer.Offline,
			Voting:      !peer.Pending,
			lastContact: peer.Active,
			hadContact:  peer.Active > 0 || peer.Current, // An age of 0 stands for both "now" and "never".
			isCurrent:   peer.Current,
		}
		if report.LeaderSince != nil && f.Voting {
			if tenure := at.Sub(*report.LeaderSince); !f.hadContact || tenure < f.Silence {
				f.Silence = tenure
			}
		}
		g.Followers = append(g.Followers, f)
	}
	return g
}

// nameOf returns the name of a follower. If the leader has not seen that server since its own start, the name is a
// sentence, and nameOf returns the peer ID in it.
func nameOf(peer *jetstream.PeerInfo) string {
	if _, id, ok := strings.Cut(peer.Name, "(peerID: "); ok {
		return strings.TrimSuffix(id, ")")
	}
	return peer.Name
}

// Names returns the names of the followers that meet a condition.
func (g Group) Names(condition func(Follower) bool) (names []string) {
	for _, f := range g.Followers {
		if condition(f) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Any reports whether some follower meets a condition.
func (g Group) Any(condition func(Follower) bool) bool {
	return slices.ContainsFunc(g.Followers, condition)
}

// All reports whether every follower meets a condition.
func (g Group) All(condition func(Follower) bool) bool {
	return !g.Any(func(f Follower) bool { return !condition(f) })
}

// QuorumAge returns how long ago the leader last had contact with a majority of its group. It returns false if it never
// had, or if the description does not come from the leader.
func (g Group) QuorumAge() (age time.Duration, ok bool) {
	ages := []time.Duration{0} // the leader's own
	voters := 1
	for _, f := range g.Followers {
		if f.Voting {
			voters++
		}
		if f.Voting && f.hadContact {
			ages = append(ages, f.lastContact)
		}
	}
	if !g.FromLeader || len(ages) <= voters/2 {
		return 0, false
	}
	slices.Sort(ages)
	return ages[voters/2], true
}

// UnanimityAge is like QuorumAge for all voters instead of a majority. It returns false if one of them has not accepted
// this leader, and may therefore believe that it still leads the group itself.
func (g Group) UnanimityAge() (age time.Duration, ok bool) {
	for _, f := range g.Followers {
		if !f.Voting {
			continue
		}
		if !f.hasAcceptedLeader() {
			return 0, false
		}
		age = max(age, f.lastContact)
	}
	return age, g.FromLeader
}

// hasAcceptedLeader reports whether f has stored the entry with which every term begins, or has answered since then.
func (f Follower) hasAcceptedLeader() bool {
	hasAnsweredInTerm := f.hadContact && f.lastContact <= f.Silence
	return f.isCurrent || hasAnsweredInTerm
}

// HasAnsweredWithin reports whether f is online, and has answered less than a period ago.
func (f Follower) HasAnsweredWithin(period time.Duration) bool {
	return f.hadContact && !f.Offline && f.lastContact < period
}

// IsHeard reports whether f has answered recently enough to prove that its server is running.
func (f Follower) IsHeard() bool { return f.HasAnsweredWithin(HeardWithin) }

// IsCurrent reports whether f is online and has every committed write.
func (f Follower) IsCurrent() bool { return f.isCurrent && !f.Offline }

// IsActive reports whether f is both current and heard.
func (f Follower) IsActive() bool { return f.IsCurrent() && f.IsHeard() }

// KeepsUp reports whether f votes, and lacks no more writes than load explains.
func (f Follower) KeepsUp() bool { return f.Voting && f.Lag <= maxLag }

// MayServeStaleReads reports whether f can answer direct gets although it has fallen behind.
func (f Follower) MayServeStaleReads() bool {
	isBehind := !f.IsHeard() || f.Lag > maxLag
	return isBehind && !f.Offline
}

// IsFrozen reports whether the server of f is up but ignores the leader, as it does at its storage limit.
func (f Follower) IsFrozen() bool {
	return f.Voting && !f.Offline && max(f.Silence, f.lastContact) > frozenAfter
}

// IsLost reports whether f has been silent for long enough to tell an operator. isRunning says whether its server has
// answered by other means.
func (f Follower) IsLost(isRunning bool) bool {
	hasStopped := f.Offline && !isRunning
	return hasStopped || f.Silence > SilentAfter
}

// IsUnreachable is like IsLost for a server that has ignored a ping which others have answered. A server answers pings during
// an election, so its silence need not outlast one.
func (f Follower) IsUnreachable() bool { return f.Silence > frozenAfter }

// MayRecoverMomentarily reports whether f looks unhealthy in a way that a burst of writes can explain: it lacks many of
// them, or has answered so recently that a coarse clock cannot tell that from never.
func (f Follower) MayRecoverMomentarily() bool {
	if f.isCurrent || f.Offline {
		return false
	}
	isCatchingUp := f.Lag > maxLag && f.IsHeard()
	return isCatchingUp || !f.hadContact
}
