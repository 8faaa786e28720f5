// Package write stores and removes the messages of a stream. Every write of the library goes through it.
//
// An ack proves itself, because it takes a quorum. A refusal counts only if no rival leader can have sent it, or if the
// confirmed state of the stream bears it out. Otherwise the outcome is unknown, and [natsio.MayBeStored] says so.
package write

//   - publish.go stores one message, refusal.go judges a refusal, and inbox.go receives every reply.
//   - batch.go stores many messages, pipelined or atomically. groupcommit.go chooses between the two.
//   - transaction.go stores conditional messages that depend on each other, and committer.go merges such transactions.
//   - measure.go times a single server for that choice, and speed.go finds the size from which a batch is faster.
//   - confirm.go is the conditional write of a caller that has nothing to store, and purge.go removes messages.
//   - resend.go repeats a write that a failover has lost. hold.go makes all writes wait for a backup.
