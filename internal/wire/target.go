package wire

import (
	"hash/fnv"
	"strconv"
	"strings"
)

// Target identifies the recipients of a durable message. It is the beginning of a relative subject. A target followed by
// a dot and a kind is called a destination, such as work.order.place or node.web-1.order.place.
//
// Packed messages store their target as JSON in users' databases.
type Target string

const (
	// AnyNode addresses one of the nodes that handle the kind.
	AnyNode = Target(WorkQueue)
	// AllNodes addresses every node that handles the kind.
	AllNodes = Target(Broadcast)
)

// Partitions is the number of partitions that keys hash to.
const Partitions = 8

// NoKind takes the place of a kind that is missing or invalid. No node can handle it, because no kind starts with a dash.
const NoKind = "-"

const (
	mailboxPrefix = string(Mailbox) + "."
	keyedPrefix   = string(Keyed) + "."
	topicPrefix   = string(TopicLog) + "."
	chosenSuffix  = "." + NoKind
)

// NodeTarget addresses the mailbox of a node, whether or not the node is running.
func NodeTarget(id string) Target { return Target(mailboxPrefix + id) }

// ChosenTarget addresses a node that a selector chose. If the node goes away, its message moves to another match.
func ChosenTarget(id string) Target { return Target(mailboxPrefix + id + chosenSuffix) }

// KeyTarget addresses the partition of a key. The message needs [HeaderKey] and [HeaderKind].
func KeyTarget(key string) Target { return Target(keyedPrefix + strconv.Itoa(PartitionOf(key))) }

// TopicTarget addresses the followers of a topic, whose name must be escaped. The message needs [HeaderKind].
func TopicTarget(escaped string) Target { return Target(topicPrefix + escaped) }

// PartitionOf returns the partition of a key: its 32-bit FNV-1a hash modulo [Partitions].
func PartitionOf(key string) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % Partitions)
}

// IsChosen reports whether t is a [ChosenTarget].
func (t Target) IsChosen() bool { return strings.HasSuffix(string(t), chosenSuffix) }

// IsKeyed reports whether t is a [KeyTarget].
func (t Target) IsKeyed() bool { return strings.HasPrefix(string(t), keyedPrefix) }

// IsTopic reports whether t is a [TopicTarget].
func (t Target) IsTopic() bool { return strings.HasPrefix(string(t), topicPrefix) }

// ToNode returns the node's ID if t is a [NodeTarget] or a [ChosenTarget].
func (t Target) ToNode() (id string, ok bool) {
	id, ok = strings.CutPrefix(string(t), mailboxPrefix)
	return strings.TrimSuffix(id, chosenSuffix), ok
}

// Destination returns the destination of a message of the given kind. The kind of a topic's message is not part of it.
func (t Target) Destination(kind string) string {
	if t.IsTopic() {
		return string(t)
	}
	return string(t) + "." + kind
}

// DeduplicationScope returns the text within which a user's message ID is unique: the destination followed by extra. It
// omits a chosen node, because the selector may choose another one when the message is sent again.
func (t Target) DeduplicationScope(kind, extra string) string {
	if t.IsChosen() {
		return mailboxPrefix + NoKind + "." + kind + extra
	}
	if t == AnyLane { // A message for a lane may be stored under either target.
		t = AnyNode
	}
	return t.Destination(kind) + extra
}

// ParseDestination splits a destination into its target and its kind. It does not apply to topics.
func ParseDestination(destination string) (to Target, kind string) {
	family, kind, _ := strings.Cut(destination, ".")
	if Family(family) != Mailbox && Family(family) != Keyed {
		return Target(family), kind
	}
	id, kind, _ := strings.Cut(kind, ".")
	if Family(family) == Keyed {
		return Target(keyedPrefix + id), kind
	}
	if kind, ok := strings.CutPrefix(kind, NoKind+"."); ok {
		return ChosenTarget(id), kind
	}
	return NodeTarget(id), kind
}

// DestinationSubject returns the subject under which messages for a destination are stored.
//
// The subject of a partition omits the kind. With every message, the server reports the previous sequence under the same
// subject, so a dispatcher notices a gap only if the whole partition shares one subject.
func (c Cluster) DestinationSubject(destination string) string {
	if rest, ok := strings.CutPrefix(destination, keyedPrefix); ok {
		partition, _, _ := strings.Cut(rest, ".")
		return c.Subject(Keyed, partition)
	}
	return c.Absolute(destination)
}
