// Package waiting decides whether an unfinished message is waiting, and why. Whoever keeps a message describes it as an
// [Entry]: [InLater] for the stream LATER, and a method named describe in each dispatcher. Package queued lists the
// entries that match a [Query], and package overview reports their [Tally], so a list and a count agree. A [Hold] names
// the limit that keeps ready messages from starting.
//
// The package has no clock and does no I/O.
package waiting

import (
	"time"

	"github.com/catga/catga-go/routing/stats"
)

// Entry holds the facts that decide the state of an unfinished message. Dispatchers send it as JSON.
type Entry struct {
	Seq      uint64    `json:"s"`
	Failures int       `json:"f,omitempty"`
	Due      time.Time `json:"r,omitzero"` // the end of its delay or backoff, if it has one
	// Assigned means that a node has the message. Only that node knows whether it has started or waits for a slot.
	Assigned bool `json:"a,omitempty"`
	// LastError is set only in the listing of a single keyed message, so that longer listings stay small.
	LastError string `json:"e,omitempty"`
}

// State returns why the message is waiting, provided that it has not started.
func (e Entry) State() stats.QueuedState {
	switch {
	case e.Assigned, e.Due.IsZero():
		return stats.QueuedReady
	case e.Failures == 0:
		return stats.QueuedDelayed
	}
	return stats.QueuedRetrying
}

// Query selects waiting messages of a dispatcher. Empty fields match everything.
type Query struct {
	After uint64            `json:"after,omitempty"`
	Limit int               `json:"limit"`
	Kind  string            `json:"kind,omitempty"`
	Key   []byte            `json:"key,omitempty"` // The key or lane. JSON would alter a string that is not UTF-8.
	State stats.QueuedState `json:"state,omitempty"`
}

// Matches reports whether q selects a message with the given kind and key.
func (q *Query) Matches(kind, key string, e Entry) bool {
	return e.Seq > q.After && (q.Kind == "" || q.Kind == kind) && (len(q.Key) == 0 || string(q.Key) == key) &&
		(q.State == "" || q.State == e.State())
}

// Listing is the answer to a Query.
type Listing struct {
	Entries []Entry `json:"entries,omitempty"` // in stream order
	Last    uint64  `json:"last,omitempty"`    // where the next query continues; 0 if there are no further messages
}
