// Package overview combines the state of a cluster's streams and the reports of its nodes into backlog and handler
// statistics for the whole cluster. Package waiting decides the state of each message.
//
// # Source files
//
//   - overview.go has the result, and combines its sources.
//   - ask.go asks the nodes for their reports, and answers for this node. direct.go asks them without JetStream.
//   - stored.go reads the backlogs of work queues and mailboxes, and later.go the retries and the due messages.
//   - flow.go covers limits, lanes and keys, subscriptions.go consumer groups, and paused.go persistent pauses.
//   - failures.go finds the kinds and messages that keep failing, and jobs.go the incidents of jobs.
//   - audit.go searches the records of jobs, and census.go finds the incidents in them.
//   - stopped.go recognizes a full disk.
//   - tookover.go attributes redelivered messages to dead nodes.
package overview
