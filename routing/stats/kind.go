package stats

import "time"

// KindStats holds a node's counters for one kind, counted since cluster.New.
// Nodes exchange it as JSON, so the field names are part of the protocol.
type KindStats struct {
	Kind      string
	Received  uint64        // Handler runs started for durable messages. Each attempt counts.
	Calls     uint64        // Handler runs started for calls and at-most-once messages.
	Failed    uint64        // Runs that panicked or returned an error, except snoozes and handovers.
	Retried   uint64        // Retries scheduled after a failure.
	Dead      uint64        // Messages that became dead letters on this node.
	InFlight  int           // Handlers that are running.
	Places    int           // Handler slots for the kind's work queue.
	Retrying  int           // Retries that this node has scheduled and that are not due yet, even if they were dropped.
	Total     time.Duration // The total duration of all finished runs.
	Mean      time.Duration // The mean duration of a finished run.
	Times     Histogram     // The distribution of those durations.
	LastError string        // The most recent handler error, cut to 1 KiB.
	Paused    bool          // Whether the kind is paused on this node.
	PausedAt  time.Time     `json:",omitzero"` // When this node paused the kind.
}

// Point is a node's activity for one kind during one cluster.HistoryStep. Nodes exchange it as JSON.
type Point struct {
	Done    uint64        `json:",omitzero"` // Handler runs that finished.
	Failed  uint64        `json:",omitzero"` // Those that failed.
	Waiting uint64        `json:",omitzero"` // The cluster's backlog: keyed messages, and the work queue behind the last message received.
	Keyed   uint64        `json:",omitzero"` // The part of Waiting that has a key or a lane, which is counted even if no message starts.
	Waited  time.Duration `json:",omitzero"` // How long that message or the oldest keyed one waited, whichever is longer.

	JobsDone     uint64 `json:",omitzero"` // Jobs that returned a result.
	JobsFailed   uint64 `json:",omitzero"` // Jobs that failed, were undone or timed out.
	JobsRejected uint64 `json:",omitzero"` // Jobs that were rejected.
	FailedSteps  uint64 `json:",omitzero"` // Failed attempts of steps and undos.
}
