// Package recovery fails over the durable messages of nodes that are gone. Keyed messages, lanes and events are the
// exceptions: the dispatchers of packages keys and groups fail them over.
//
//   - When a node is unresponsive or dead, or a new incarnation of it registers, one other node per kind releases the
//     work-queue messages that it had in flight. They are redelivered after 300 ms. A kind with a ClusterLimit waits
//     until the node is declared dead.
//   - When a node is gone and its mailbox is not empty, the node's mail policy decides whether the messages wait, move
//     to another node or become dead letters. Messages that a selector routed to the node always move to another node
//     that matches the selector.
//   - When a node's membership record has expired, the messages in its mailbox become dead letters. So do work-queue
//     messages that are 72 hours old and whose kind no node handles.
//   - An absent node loses the consumers that it does not need: see consumers.go and queue/abandoned.go.
//
// Every node runs a Recovery, and the membership view determines which node is responsible for what. While two views
// disagree, a task may run twice or not at all. Both are harmless: package msgstore deduplicates copies, and
// unacknowledged messages are redelivered at the ack deadline.
//
// Where to look:
//
//   - Which node does what, and when? plan.go has the rules, free of clocks and I/O. recovery.go runs them.
//   - How are messages released, moved and expired? Package queue: release.go, transfer.go and expire.go.
//   - Who declares a node dead? Not this package: the registry does, for example package kvregistry.
package recovery
