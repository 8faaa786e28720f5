package cluster

import (
	"github.com/catga/catga-go/internal/inspect/overview"
)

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

// JobStats returns the outcomes of jobs that this node has counted since [New], sorted by kind. It performs no I/O.
func (n *Node) JobStats() []JobStats { return overview.DescribeJobs(n.router.JobMeter().Reports()) }
