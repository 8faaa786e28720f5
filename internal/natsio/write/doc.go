// Package write stores and removes the messages of a stream: conditional writes, atomic batches, group commits, purges,
// and the early resend of a write that a failover has lost. Each of them first waits for the hold of a backup: see hold.go.
package write
