package cluster

import "github.com/catga/catga-go/routing"

// KindStats holds the handler statistics of one node for one kind, counted since [New]. It is an alias of
// [routing.KindStats]:
//
//	type KindStats struct {
//		Kind      string
//		Received  uint64        // attempts started for durable messages
//		Calls     uint64        // calls and at-most-once messages started
//		Failed    uint64        // runs that panicked or returned an error, except snoozes and handovers
//		Retried   uint64        // retries scheduled after a failure
//		Dead      uint64        // messages that became dead letters on this node
//		InFlight  int           // handlers that are running now
//		Places    int           // handler slots for the work queue
//		Retrying  int           // retries that were scheduled here and are not due yet, even if they were dropped
//		Total     time.Duration // total duration of all finished runs
//		Mean      time.Duration // mean duration of a run
//		Times     Histogram     // distribution of run durations
//		LastError string        // text of the most recent error, at most 1 KiB
//		Paused    bool          // whether the kind is paused on this node
//		PausedAt  time.Time     // when that pause began; zero without one
//	}
type KindStats = routing.KindStats

// Stats returns the statistics of every kind that this node handles, sorted by kind. It performs no I/O.
func (n *Node) Stats() []KindStats { return n.router.Stats() }

// Pause stops this node from starting handlers for a kind until [Node.Resume], for example while a dependency is down.
// Running handlers continue.
//
//   - Work queue messages go to other nodes, or wait if no other node handles the kind.
//   - Messages addressed to this node wait in its mailbox. All kinds share the mailbox, so a backlog of 20,000 messages
//     blocks the other kinds too.
//   - Calls are rejected with [ErrBusy], so callers fail over to another node.
//
// A pause is local and is not part of the membership view; [Node.PauseOn] pauses other nodes. The error wraps
// [ErrNoHandler] if this node does not handle the kind.
//
// At-most-once messages wait during this pause, whereas [Node.PauseKind] does not affect them.
func (n *Node) Pause(kind string) error { return prefixError(n.router.Pause(kind)) }

// Resume undoes [Node.Pause]. The error wraps [ErrNoHandler] if this node does not handle the kind.
func (n *Node) Resume(kind string) error { return prefixError(n.router.Resume(kind)) }
