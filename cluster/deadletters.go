package cluster

import "github.com/catga/catga-go/routing"

// DeadLetters is the dead-letter queue of a cluster, as returned by [Node.DeadLetters]. Dead letters are kept for 30
// days. See [routing.DeadLetters] for its methods List, Find, Get, Replay, Drop, Groups, ReplayAll and DropAll.
//
// For example, to replay the most common failure since yesterday at 50 messages per second:
//
//	letters := node.DeadLetters()
//	groups, err := letters.Groups(ctx, cluster.DeadFilter{Since: yesterday})
//	n, err := letters.ReplayAll(ctx, cluster.DeadFilter{Group: groups[0].ID, PerSecond: 50})
type DeadLetters = routing.DeadLetters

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
