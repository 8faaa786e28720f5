package cluster

import "github.com/catga/catga-go/routing"

// DeadLetter is a message that could not be handled, together with the reason. It is an alias of [routing.DeadLetter]:
//
//	type DeadLetter struct {
//		Seq      uint64      // identifies the dead letter in Get, Replay and Drop
//		Kind     string      // kind of the message
//		ID       string      // ID of the message
//		Key      string      // ordering key of the message, or empty
//		Lane     string      // lane of the message, or empty
//		From     string      // node that sent the message
//		Node     string      // node on which it became a dead letter
//		Reason   string      // text of the last error
//		Stack    string      // stack trace, if the handler panicked
//		Attempts int         // number of times a handler started on the message
//		Subject  string      // NATS subject on which it was stored
//		Sent     time.Time   // when it was first stored
//		Died     time.Time   // when it became a dead letter
//		Message  Raw         // encoded body
//		Header   nats.Header // headers of the message
//	}
//
//	func (l DeadLetter) Group() string // ID of the DeadGroup that l belongs to
type DeadLetter = routing.DeadLetter

// DeadLetters is the dead-letter queue of a cluster, as returned by [Node.DeadLetters]. Dead letters are kept for 30
// days. It is an alias of [routing.DeadLetters]:
//
//	type DeadLetters struct{ /* unexported fields */ }
//
//	// List and Find yield dead letters, oldest first. An empty kind selects all kinds.
//	func (d DeadLetters) List(ctx context.Context, kind string) iter.Seq2[DeadLetter, error]
//	func (d DeadLetters) Find(ctx context.Context, f DeadFilter) iter.Seq2[DeadLetter, error]
//
//	// Get reads, Replay re-enqueues and Drop deletes one dead letter. The error may wrap ErrNoDeadLetter.
//	func (d DeadLetters) Get(ctx context.Context, seq uint64) (DeadLetter, error)
//	func (d DeadLetters) Replay(ctx context.Context, seq uint64) error
//	func (d DeadLetters) Drop(ctx context.Context, seq uint64) error
//
//	// Groups groups dead letters by kind and reason, largest group first.
//	func (d DeadLetters) Groups(ctx context.Context, f DeadFilter) ([]DeadGroup, error)
//
//	// ReplayAll and DropAll act on every match and return how many they processed.
//	func (d DeadLetters) ReplayAll(ctx context.Context, f DeadFilter) (int, error)
//	func (d DeadLetters) DropAll(ctx context.Context, f DeadFilter) (int, error)
//
// For example, to replay the most common failure since yesterday at 50 messages per second:
//
//	letters := node.DeadLetters()
//	groups, err := letters.Groups(ctx, cluster.DeadFilter{Since: yesterday})
//	n, err := letters.ReplayAll(ctx, cluster.DeadFilter{Group: groups[0].ID, PerSecond: 50})
type DeadLetters = routing.DeadLetters

type (
	// DeadGroup summarizes the dead letters of one kind that failed for the same reason. It is an alias of
	// [routing.DeadGroup]:
	//
	//	type DeadGroup struct {
	//		ID     string    // identifies the group in DeadFilter.Group
	//		Kind   string    // kind of the messages
	//		Reason string    // error text, with "…" in place of variable parts such as order numbers
	//		Count  int       // number of dead letters
	//		First  time.Time // when the first one became a dead letter
	//		Last   time.Time // when the last one did
	//		Nodes  []string  // nodes on which they failed, sorted
	//		From   []string  // nodes that sent them, sorted
	//	}
	DeadGroup = routing.DeadGroup
	// DeadFilter selects the dead letters that match all of its non-zero fields. It is an alias of
	// [routing.DeadFilter]:
	//
	//	type DeadFilter struct {
	//		Kind        string    // only this kind
	//		Group       string    // only the DeadGroup with this ID
	//		Since       time.Time // only those that became dead letters at or after this time
	//		After       uint64    // only those with a greater Seq, for pagination
	//		Limit       int       // at most this many, oldest first
	//		PerSecond   float64   // rate limit for ReplayAll; 0 means unlimited
	//		Key         string    // only this ordering key
	//		Lane        string    // only this lane
	//		Header      string    // only those that have this header; the name is case-insensitive
	//		HeaderValue string    // only those in which Header has this value; an error without Header
	//	}
	DeadFilter = routing.DeadFilter
)

// DeadLetters returns the dead-letter queue of the whole cluster, regardless of where each message failed. Its methods
// require a prior [Node.Join] or [Node.Observe].
//
// A replayed message goes to its original target, or to another node if that target is a node that is gone. A keyed
// message joins the end of the queue of its key. A broadcast runs only on the node where it failed, and stays a dead
// letter if that node cannot return.
//
// Errors that differ only in numbers, IDs, times, addresses or quoted values form one group, whereas different status
// codes do not. Format names with %q, so that they do not split a group.
func (n *Node) DeadLetters() DeadLetters { return n.router.DeadLetters() }
