package jobrecord

import (
	"bytes"
	"slices"
	"strings"
)

// This file tells a start that repeats an earlier one from new work under a used ID.

// Origin says who has started a job. A handler that runs again may build another message, for example with a later
// timestamp, so only the origin shows that it repeats its start.
type Origin string

// NoHandler is the origin of a job that was not started with the context of a handler.
const NoHandler Origin = "-"

// NewOrigin returns the origin of the jobs that a handler starts during one delivery of a message.
func NewOrigin(message, delivery string) Origin { return Origin(message + "." + delivery) }

// IsRedelivery reports whether the start comes from a handler that may have started the job r during an earlier delivery
// of its message.
func (e Start) IsRedelivery(r *Record) bool {
	message, delivery, isHandler := strings.Cut(string(e.StartedBy), ".")
	firstMessage, firstDelivery, _ := strings.Cut(string(r.StartedBy), ".")
	isSameMessage := r.StartedBy == "" || message == firstMessage
	return isHandler && isSameMessage && delivery != firstDelivery
}

// ConflictsWith reports whether the job r, which keeps its ID, has another message than the start asks for. That is
// expected with ReplacesFailed, and for the child of a workflow, which need not be deterministic.
func (e Start) ConflictsWith(r *Record) bool {
	hasSameParent := e.Parent != "" && r.IsChildOf(e.Parent, e.ParentIncarnation)
	isOwnChild := hasSameParent || e.IsListed // Another start may have replaced a listed child since.
	return !e.ReplacesFailed && !isOwnChild && !e.hasCreated(r) && !e.hasMessageOf(r)
}

// hasCreated reports whether this very start has created the job r or one that r has replaced. An outbox can repeat the
// start of a job that has failed, was deleted or was replaced since.
func (e Start) hasCreated(r *Record) bool {
	return e.Incarnation != "" && (r.Notes.Incarnation == e.Incarnation || slices.Contains(r.Life.Replaced, e.Incarnation))
}

// hasMessageOf also compares the encoded bodies, because a digest depends on the Go type of its message.
func (e Start) hasMessageOf(r *Record) bool {
	if r.HasDigest(e.Digest) {
		return true
	}

	own, stored := e.Input.Body, r.Input.Body
	return own != nil && stored != nil && e.Key == r.Key && bytes.Equal(own.Bytes(), stored.Bytes())
}
