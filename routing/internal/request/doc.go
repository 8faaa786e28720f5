// Package request implements RPC and at-most-once messages over core NATS.
//
// A caller sends a request to one node and waits for the reply. It handles every failure of a connection, server or
// process in the same way, by sending the node a status query about the call:
//
//  1. The first query is sent after 500 ms without a reply. Further queries follow whenever the call's age has doubled,
//     at least every 5 s, and every 100 ms while the node is leaving.
//  2. The node resends its reply, or reports "running" or "never-seen". After "never-seen" it rejects the request
//     should it still arrive, so the caller can safely try another node.
//  3. If nobody answers a query, the membership view decides. The caller keeps waiting for a live node; if the node
//     is gone, the outcome of the call is unknown. With Request.FailsOverEarly, an unresponsive node counts as gone.
//
// An idempotent call with an unknown outcome is retried, on another node if there is one.
//
// An at-most-once message is a request without a reply. It is queued in memory while its kind is paused or has no free
// handler slot. It is lost if a connection breaks, if the node stops, or if 16,384 messages of its kind are already
// queued.
//
// Subjects contain the incarnation token of the node, so a process that resumes after another has taken its ID receives
// nothing addressed to its successor. Only the subjects for all nodes and for any node reach both processes.
//
// # Where to look
//
//   - Which node is called, how often, and which error is returned? caller.go.
//   - How does one attempt proceed, and when is a status query sent? attempt.go, inbox.go.
//   - What does the caller do after each reply or timeout? decide.go, a decision table.
//   - How does a call to the caller's own node bypass NATS? local.go.
//   - How are several nodes called concurrently? gather.go.
//   - How is an at-most-once message sent, and how is it queued? cast.go, castqueue.go.
//   - How does a node handle a request, and which subjects does it subscribe to? server.go, listen.go.
//   - Why does a blocked handler not delay other requests? reader.go.
//   - What does a node remember about a call, and for how long? history.go.
//   - How does graceful shutdown work? drain.go.
//   - What is sent on the wire? wire.go.
package request
