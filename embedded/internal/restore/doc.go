// Package restore loads streams into NATS, and waits until they are replicated and on disk. It is the one path for restoring
// a backup into running servers, for restoring one at the start, and for growing a standalone server into a cluster.
package restore

// stream.go adapts a stream and its consumers to the servers, load.go uploads it, replicas.go waits for its replicas, and
// sync.go has the servers sync them. running.go adds the checks and retries for servers that are open to clients.
