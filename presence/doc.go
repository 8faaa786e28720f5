// Package presence is a directory of entries that live as long as their node: the users that are connected to a gateway,
// the people in a room, or the endpoints of a service. Every node that has the directory holds a copy of all entries in
// memory, so reads and writes perform no I/O. Nothing is stored in NATS.
//
//	users := presence.New[session](node, "users") // before Join
//
//	remove, err := users.Add("ann", session{Device: "phone"})
//	if err != nil {
//		return err
//	}
//	defer remove()
//
//	for _, e := range users.Lookup("ann") { // on any node
//		fmt.Println(e.Node, e.Value.Device)
//	}
//
// # Guarantees
//
//  1. A node sees its own changes immediately, and other nodes normally see them within milliseconds. If a change is lost
//     on the way, they repair their copies after a reconnect, with the next change, or within 30 s.
//  2. The entries of a node vanish when it leaves or is declared dead. If it rejoins, they return.
//  3. The entries of a node that is unresponsive, unready or shutting down stay, but are marked and ordered last. If the
//     last member dies, its entries stay too, and observers mark them within 30 s.
//  4. During a NATS outage, each node keeps its copy.
//  5. Entries are not exclusive, and a copy can be behind. If only one node may act, use [cluster.Node.Lock].
//
// # How it works
//
// A node numbers its changes and broadcasts them over core NATS. Between changes, it repeats its latest number at growing
// intervals. A node that sees a new member or a gap in the numbers fetches a snapshot of that member's entries. These
// messages need no quorum, pass through no middleware, and appear in no statistics or traces.
//
// Broadcasts have flow control, so that they do not delay the renewal of a lease. If a member cannot keep up, the owner
// only announces its changes, and each node fetches them at its own pace.
//
// # Where to look
//
//   - How are changes numbered, and how is a snapshot divided into pages? journal.go.
//   - When does a copy have a gap, and how does a snapshot close it? replica.go.
//   - How are entries found and ordered, and what does a slow watcher get? table.go, index.go, watcher.go, feed.go.
//   - What is sent and fetched, and when? protocol.go, publish.go, follow.go, repair.go, request.go.
//   - How much may be in flight? window.go, throttle.go.
//   - How does an observer notice that the last member has died? silence.go.
//   - How does the node start and stop a directory? link.go.
//   - How does the dashboard count and search entries without a copy? query.go.
package presence
