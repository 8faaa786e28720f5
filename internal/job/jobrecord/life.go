package jobrecord

import (
	"cmp"
	"slices"
	"time"
)

// The life of a job consists of rounds, each with its own input and checkpoints. All rounds share the incarnation and the
// counters of the queues, so one compare-and-swap orders a pushed value with a continuation, a restart or a renewal.

// Life is the part of a record that outlasts a round. Like [Notes], it is stored as an entry of the steps.
type Life struct {
	// Ancestors holds the identities of the jobs above the parent, from the root down and at most [MaxAncestors].
	Ancestors []string `json:"ancestors,omitempty"`
	// ParentRound is how often the parent had continued when it started the job.
	ParentRound int `json:"parent_round,omitempty"`
	// Replaced holds the incarnations of the latest failed or canceled jobs that have had the ID.
	Replaced []string `json:"replaced,omitempty"`
	// KeepsInput reports that the input is kept whatever its size and the free space are. LargeInput locates a large one.
	KeepsInput bool       `json:"keeps_input,omitempty"`
	LargeInput LargeInput `json:"large_input,omitzero"`
	// Unlisted reports that the checkpoints may not list all children.
	Unlisted bool `json:"unlisted,omitempty"`
	// Uncollected reports that the job has continued without the outcome of a job that it had started or awaited.
	Uncollected bool `json:"uncollected,omitempty"`

	// Round is random, and empty in the first round. Identity is the Round of the last restart or renewal.
	Round    string `json:"round,omitempty"`
	Identity string `json:"identity,omitempty"`
	// Continuations counts the rounds since then, and Renewals the renewals.
	Continuations int `json:"continuations,omitempty"`
	Renewals      int `json:"renewals,omitempty"`
	// Body replaces the body of the job's message.
	Body *Body `json:"body,omitempty"`
	// Began is the entry with which the round begins in the timeline.
	Began Checkpoint `json:"began,omitzero"`
	// Dropped holds the latest entries about what earlier rounds have left unreceived.
	Dropped []Checkpoint `json:"dropped,omitempty"`

	// Stale is set until a run has removed the pages and the received values of the previous round.
	Stale *StaleRound `json:"stale,omitempty"`
	// Removed is how many values of each queue have been removed, by key.
	Removed map[string]int `json:"removed,omitempty"`

	Standby Standby `json:"standby,omitzero"`
}

func (l *Life) isEmpty() bool {
	return l.Ancestors == nil && !l.Unlisted && l.Round == "" && l.Standby.Queues == nil &&
		l.ParentRound == 0 && l.Replaced == nil && !l.KeepsInput
}

// StaleRound locates the pages of a round that is over.
type StaleRound struct {
	Round string `json:"round,omitempty"`
	Pages int    `json:"pages,omitempty"` // at least
}

// MaxAncestors bounds [Life.Ancestors], which would grow forever in a chain of jobs that each start the next.
const MaxAncestors = 32

// Identity is what the children of the job have as their [Notes.ParentIncarnation]. A restart or a renewal changes it,
// so that the IDs of the children can be used again.
func (r *Record) Identity() string { return cmp.Or(r.Life.Identity, r.Notes.Incarnation) }

// Lineage returns the identities of the job's known ancestors, from the root down to its parent.
func (r *Record) Lineage() []string {
	if r.Notes.ParentIncarnation == "" {
		return nil
	}
	return append(slices.Clip(r.Life.Ancestors), r.Notes.ParentIncarnation)
}

// Root returns the identity of the job's most distant ancestor, or "" if it has no parent.
func (r *Record) Root() string {
	if len(r.Life.Ancestors) > 0 {
		return r.Life.Ancestors[0]
	}
	return r.Notes.ParentIncarnation
}

// CollectedUntil returns a time such that the job needs no outcome of a job that has ended before it. It stands in for
// the outcomes that earlier rounds had stored, and is zero if there is no such time.
func (r *Record) CollectedUntil() time.Time {
	if r.Life.Round == "" || r.Life.Uncollected {
		return time.Time{}
	}
	return time.UnixMilli(r.Life.Began.At).Add(-time.Second) // The estimate of the server's clock may be ahead.
}

// PageGeneration distinguishes the pages of this round from all others under the job's ID.
func (r *Record) PageGeneration() string { return cmp.Or(r.Life.Round, r.Notes.Incarnation) }

// CurrentBody returns the input of this round, or nil if the record does not hold it.
func (r *Record) CurrentBody() *Body { return cmp.Or(r.Life.Body, r.Input.Body) }
