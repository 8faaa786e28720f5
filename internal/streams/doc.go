// Package streams creates the JetStream streams of a cluster and checks the ones that exist.
//
// It never changes the settings of an existing stream. Sizes and ages are up to the operator. If another setting
// breaks a promise, the error contains the command that fixes it. Any number of nodes may create
// the same streams at the same time.
//
//   - ensure.go creates what is missing, and repeats what a server cannot answer yet.
//   - size.go decides how large a new stream is, and whether it is in files or in memory.
//   - compare.go says which settings matter.
//   - permission.go finds out what a user may not do.
//   - answers.go asks what several servers may answer.
//   - elsewhere.go finds another JetStream that stores the same messages.
//   - filesystem.go probes which file names the server can store, and naming.go chooses consumer names that fit.
//   - read.go, purge.go, batch.go and consumers.go do what nats.go cannot, or not as surely.
//   - confirm.go confirms a read of a bucket with the quorum.
//   - patience.go repeats a request while a server restarts.
//   - errors.go says for each error what to do.
package streams
