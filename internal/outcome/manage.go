package outcome

import "net/http"

// The errors of operations that inspect and manage a cluster.
var (
	// ErrNotQueued means that a message has started, was dropped, or has moved to another queue.
	ErrNotQueued = WithStatus(http.StatusNotFound, "the message is not queued")
	// ErrNotOffline means that a node cannot be retired, because it has neither left nor been declared dead.
	ErrNotOffline = WithStatus(http.StatusConflict, "the node is not offline")
	// ErrUnconfirmed means that a pause, its end or the removal of events was stored, but some nodes have not confirmed it.
	ErrUnconfirmed = WithStatus(http.StatusBadGateway, "the change is stored, but not every node has confirmed it")
	// ErrWouldDiscard means that a stream holds messages that exceed the requested limits.
	ErrWouldDiscard = WithStatus(http.StatusConflict, "the new limits would discard messages")
)
