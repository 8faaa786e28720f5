package jobspace

import (
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

const (
	// claimLifetime is how long other nodes wait for a node that has begun a round of a sweep.
	claimLifetime = 5 * time.Second
	// revisitCost is the time between two visits of postponed entries, for each entry that a visit has to read again.
	// It is many times what a read takes, so revisiting costs a small share of the time.
	revisitCost = time.Millisecond
)

// cursor is the progress of the sweep, which the nodes share through an entry of the bucket. Entries are stored in the
// order of their last change, so a pass that walks up the sequences meets the oldest finished jobs first. The times are
// those of the server.
type cursor struct {
	position           // of the pass that removes jobs
	Shrinking position `json:"shrinking,omitzero"` // of the pass that shrinks them
	Young     young    `json:"young,omitzero"`

	Claimed bool `json:"claimed,omitempty"` // whether a node is in the middle of a round

	Horizon       time.Time `json:"horizon,omitzero"`        // when the youngest job that was removed had finished
	ShrunkHorizon time.Time `json:"shrunk_horizon,omitzero"` // the same for the jobs that were shrunk
	Limit         int64     `json:"limit,omitempty"`         // of the bucket, when a job was last removed or shrunk
}

// position is how far one pass has come.
type position struct {
	Next uint64 `json:"next"` // the lowest sequence that has not been decided

	Postponed   uint64    `json:"postponed,omitempty"`   // the lowest sequence that has to be visited again, or 0
	PostponedAt time.Time `json:"postponed_at,omitzero"` // when that was decided
	Kept        int       `json:"kept,omitempty"`        // how many entries from there to Next have stayed
}

// rewindIfDue returns to the postponed entries if enough time has passed.
func (p *position) rewindIfDue(now time.Time) {
	if p.Postponed != 0 && now.Sub(p.PostponedAt) >= max(time.Second, time.Duration(p.Kept)*revisitCost) {
		*p = position{Next: p.Postponed}
	}
}

// advance moves the position past an entry.
func (p *position) advance(e entry, v verdict, u usage) {
	p.Next = e.seq + 1
	if v == postpone && p.Postponed == 0 {
		p.Postponed, p.PostponedAt = e.seq, u.now
	}
	if v != remove && p.Postponed != 0 {
		p.Kept++
	}
}

// noteLoss records that an entry was shrunk or removed.
func (c *cursor) noteLoss(e entry, keptID bool, u usage) {
	if e.class != finishedJob {
		return
	}
	horizon := &c.Horizon
	if keptID {
		horizon = &c.ShrunkHorizon
	}

	c.Limit = u.limit
	if e.ended.After(*horizon) {
		*horizon = e.ended
	}
}

// Retention describes how long finished jobs are really kept. The ages are at most jobrecord.FinalRetention.
type Retention struct {
	// Effective is the age up to which no finished job is missing or has been shrunk.
	Effective time.Duration
	// OfIDs is the age up to which none is missing.
	OfIDs time.Duration
	// Shortened reports that jobs were shrunk or removed early, and that the bucket has not been enlarged since.
	Shortened bool
}

// ForgetsIDs reports whether the retention is shortened by removing jobs, and not only by shrinking them.
func (r Retention) ForgetsIDs() bool { return r.Shortened && r.OfIDs < jobrecord.FinalRetention }

func (c *cursor) retention(u usage) Retention {
	r := Retention{OfIDs: min(u.now.Sub(c.Horizon), jobrecord.FinalRetention)}
	r.Effective = min(u.now.Sub(c.ShrunkHorizon), r.OfIDs)

	// A limit on messages makes the limit in bytes vary a little.
	isEnlarged := u.limit-u.limit/16 > c.Limit
	r.Shortened = r.Effective < jobrecord.FinalRetention && !isEnlarged
	return r
}
