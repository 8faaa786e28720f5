package testbed

import (
	"bytes"
	"strings"

	"github.com/catga/catga-go/internal/wire"
)

// MatchFamily selects the publishes to a family of subjects, such as wire.DeadLetter.
func MatchFamily(c wire.Cluster, f wire.Family) func(Publish) bool {
	return matchPrefix(c.Subject(f, ""))
}

// MatchBucket selects the writes to a bucket, such as wire.Jobs.
func MatchBucket(c wire.Cluster, s wire.Stream) func(Publish) bool {
	return matchPrefix(c.KeySubject(s, ""))
}

func matchPrefix(prefix string) func(Publish) bool {
	return func(p Publish) bool { return strings.HasPrefix(p.Subject, prefix) }
}

// IsAck reports whether a publish acknowledges or rejects a message. Extending its ack deadline does not count.
func IsAck(p Publish) bool {
	return strings.HasPrefix(p.Subject, "$JS.ACK.") && !bytes.HasPrefix(p.Payload, []byte("+WPI"))
}

// MatchWrites selects the publishes with which a process makes its work known to others: a message that one of the
// cluster's streams stores, a change of any bucket, an ack, and the reply to a call, which is also how a worker reports
// to a dispatcher. Membership and locks are left out, because a node writes those whether or not it has work.
func MatchWrites(c wire.Cluster) func(Publish) bool {
	isMember := MatchBucket(c, wire.Members)
	isHeartbeat := MatchBucket(c, wire.Heartbeats)
	isLock := MatchBucket(c, wire.Locks)
	isReply := MatchFamily(c, wire.Reply)
	return func(p Publish) bool {
		if wire.IsKeySubject(p.Subject) {
			return !isMember(p) && !isHeartbeat(p) && !isLock(p)
		}
		return c.StreamOf(p.Subject) != "" || IsAck(p) || isReply(p)
	}
}

// IsCommit reports whether a publish is the last one of an atomic batch.
func IsCommit(p Publish) bool { return bytes.Contains(p.Payload, []byte("Nats-Batch-Commit")) }
