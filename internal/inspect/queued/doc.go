// Package queued finds, expedites and drops the durable messages that are waiting in a cluster.
//
// Nothing is indexed, so the package costs nothing until it is called. A search reads one queue after another in
// batches. The streams also hold messages that are running or done, so each kind of queue has its own way to tell which
// of them are unfinished. Package waiting decides their state.
//
//   - inspector.go has the operations, and message.go the messages and filters.
//   - scan.go decides which queues a filter can match, and reads them.
//   - consumer.go reads the queues that have a JetStream consumer: work queues, mailboxes and due messages. held.go asks
//     the nodes about the messages that were delivered to them.
//   - later.go reads delayed messages and retries.
//   - dispatched.go reads the queues that have a dispatcher: key partitions and lanes.
//   - events.go reads the backlog of a subscription from its position.
//   - remove.go deletes messages and cancels their jobs, and deadletter.go makes one a dead letter. picked.go
//     deletes the messages of jobs that are canceled already.
package queued
