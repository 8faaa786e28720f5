// Package dispatch holds the plumbing of the goroutines that dispatch work while they hold a cluster-wide lock: the
// dispatchers of packages keys and groups, and the arbiter of package limiter. They call these helpers, and keep their own
// queues, checkpoints and encodings.
//
// Where to look:
//
//   - How long does a dispatcher last? term.go.
//   - How does it fence off its predecessor, and learn what the workers are running? reports.go.
//   - How does its event loop do I/O, and how do other goroutines reach it? loop.go.
package dispatch
