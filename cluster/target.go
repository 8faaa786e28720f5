package cluster

import "github.com/catga/catga-go/routing"

// Target selects the recipients of a message. [Any], [Lane], [Key], [To], [Nodes], [All], [Others], [Topic] and
// [Subscribers] return targets; other packages cannot implement the interface. See [routing.Target].
type Target = routing.Target

// One is a [Target] that resolves to a single node, as [Call] requires. [To] and [Any] return one. See [routing.One].
type One = routing.One

// Many is a [Target] that resolves to any number of nodes, as [Gather] requires. [All], [Others] and [Nodes] return
// one. See [routing.Many].
type Many = routing.Many

// To targets the node with the given ID. If that node has crashed, durable messages wait in its mailbox as its
// [MailPolicy] specifies. If it has left the cluster, sending fails with [ErrNoMember] without [AllowOffline].
func To(id string) One { return routing.To(id) }

// Key targets one of the nodes that handle the kind, with per-key ordering. Messages with the same key are handled
// sequentially in the order in which they were stored, even across kinds. Different keys are handled concurrently. A
// key is a non-empty single line of text without leading or trailing spaces.
//
// When a handler fails, later messages with the same key wait for its retries while other keys continue. A backlog
// on one key delays only that key, until it fills the stream.
//
// Key is for durable messages only: a [Call] to a Key does not compile.
//
// A delayed message takes its place in the order when it is due. Messages that are due in the same second, or during an
// outage, can be queued in any order.
func Key(key string) Target { return routing.Key(key) }

// Any targets one of the nodes that handle the kind and match all selectors. Without a selector, durable messages go to
// the work queue of the kind, from which nodes pull as they have free handler slots. With a selector, the sender
// chooses a node, and the message moves to another matching node if that one leaves or is lost before handling it.
func Any(where ...Selector) One { return routing.Any(where...) }

// All targets every node that handles the kind and matches all selectors, including the sender. A node with a fixed
// Config.Node that is offline receives durable messages when it returns within 24 hours; an anonymous node does if it
// reconnects within 10 minutes. Config.OnMissedBroadcasts tells a node that was away for longer. Sending fails if there is
// no recipient, unless you pass [AllowOffline], or the message can wait for the first handler of a kind in Config.Sends.
// A delayed message goes to the nodes that exist when it is due, so any matching node that the cluster remembers is enough.
func All(where ...Selector) Many { return routing.All(where...) }

// Others is like [All], but excludes the sender. Pass [AllowOffline] if the sender may be the only node.
func Others(where ...Selector) Many { return routing.Others(where...) }

// Nodes targets each of the nodes with the given IDs. Every one of them must be a member that handles the kind.
// Otherwise [Node.Send] rejects the whole message, and [Gather] yields an error for that node.
func Nodes(ids ...string) Many { return routing.Nodes(ids...) }

// Selector matches nodes by their metadata; see [Where]. The zero Selector matches every node. It is an alias of
// [routing.Selector].
type Selector = routing.Selector

// Where returns a selector for the nodes whose metadata meets every requirement in expr. The syntax is that of
// Kubernetes label selectors:
//
//	zone            the key zone exists
//	!canary         the key canary does not exist
//	zone = a        zone is a; also written zone == a
//	zone != a       zone is not a, or does not exist
//	zone in (a, b)  zone is a or b
//	zone notin (a)  zone is not a, or does not exist
//
// Commas combine requirements: "zone in (a,b), !canary". Keys and values may contain any characters except spaces and =
// ! ( ) , < >. There are no numeric comparisons, and expr is limited to 1,024 bytes. An invalid expression fails the
// operation that uses it with [ErrSelector], and the error points to the mistake.
func Where(expr string) Selector { return routing.Where(expr) }
