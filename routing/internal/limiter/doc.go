// Package limiter applies the RateLimit and ClusterLimit of a kind across its delivery paths.
//
// A work queue limits itself through its consumer, and lanes through their dispatcher. Keyed messages have eight
// dispatchers, and each node pulls its own mail and broadcasts. These paths know nothing of each other, so a kind that uses
// them needs one place that counts all:
//
//  1. Each node has a gate per limited kind, which the handler of every durable message passes. At first the gate only
//     counts, so a kind that uses only its work queue causes no traffic.
//  2. The first message from another path makes its gate shared, and so do a redelivery under a ClusterLimit and a node
//     that lacks the RateLimit of the others. Nodes with a shared gate compete for a lock, whose holder is the arbiter of
//     the kind.
//  3. A new arbiter asks every node what it is running, which makes all gates shared and fences off the predecessor. From
//     then on, a handler needs a permit, and the arbiter grants those to the nodes in turn.
//  4. Gates and the arbiter exchange counters that only grow, so messages may be lost, repeated or reordered.
//
// A message waits for its permit on the node that will run it. A permit therefore ends with its node, and the dispatchers
// see a throttled kind as one with slow handlers.
//
// # Where to look
//
//   - How does a handler get a permit, and which node is the arbiter? limiter.go.
//   - What does a node count? gate.go.
//   - Which node gets the next permit? ledger.go, which has no clock and does no I/O.
//   - How does the arbiter reach the nodes? arbiter.go, and wire.go for the messages.
package limiter
