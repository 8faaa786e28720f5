package wire

import (
	"strings"

	protocol "github.com/catga/catga-go/internal/wire"
)

// QueueGroup is the queue group of the members that answer probes.
const QueueGroup = protocol.QueueGroup

// Cluster is the name of a cluster. Its methods are the names that depend on it.
type Cluster string

// Records is the bucket of the records.
func (c Cluster) Records() string { return string(protocol.Cluster(c).Bucket(protocol.Members)) }

// Heartbeats is the bucket of the heartbeats.
func (c Cluster) Heartbeats() string { return string(protocol.Cluster(c).Bucket(protocol.Heartbeats)) }

// Locks is the bucket that says who has a name.
func (c Cluster) Locks() string { return string(protocol.Cluster(c).Bucket(protocol.Locks)) }

// Stream is the stream of a bucket.
func Stream(bucket string) string { return protocol.Bucket(bucket).Stream() }

// Key is the subject of a key in a bucket.
func Key(bucket, key string) string { return protocol.Bucket(bucket).KeySubject(key) }

// RecordKey is the key of the record of a node.
func RecordKey(id string) string { return protocol.MemberKey(id) }

// HeartbeatKey is the key of the heartbeat of a node.
func HeartbeatKey(id string) string { return protocol.HeartbeatKey(id) }

// Feed is where the server republishes the keys of the records.
func (c Cluster) Feed(key string) string {
	return protocol.Cluster(c).Subject(protocol.MemberFeed, key)
}

// Taken is where the server republishes the keys of the locks, and where a node says that it has
// given one back.
func (c Cluster) Taken(key string) string { return protocol.Cluster(c).Subject(protocol.LockFeed, key) }

// Ping is where an incarnation answers probes.
func (c Cluster) Ping(token string) string {
	return protocol.Cluster(c).Subject(protocol.NodeProbe, token)
}

// On is where the members answer that are connected to a NATS server.
func (c Cluster) On(server string) string {
	return protocol.Cluster(c).Subject(protocol.ServerProbe, server)
}

// Last returns the last token of a subject: in that of a record it is the id of the node.
func Last(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }
