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
// order of their last change, so a sweep that walks up the sequences meets the oldest finished jobs first. The times are
// those of the server.
type cursor struct {
	Next    uint64 `json:"next"`              // the lowest sequence that has not been decided
	Claimed bool   `json:"claimed,omitempty"` // whether a node is in the middle of a round

	Postponed   uint64    `json:"postponed,omitempty"`   // the lowest sequence that has to be visited again, or 0
	PostponedAt time.Time `json:"postponed_at,omitzero"` // when that was decided
	Kept        int       `json:"kept,omitempty"`        // how many entries from there to Next have stayed

	Horizon time.Time `json:"horizon,omitzero"` // when the youngest job that was removed had finished
	Limit   int64     `json:"limit,omitempty"`  // of the bucket, when a job was last removed
}

// rewindIfDue returns to the postponed entries if enough time has passed.
func (c *cursor) rewindIfDue(now time.Time) {
	if c.Postponed != 0 && now.Sub(c.PostponedAt) >= max(time.Second, time.Duration(c.Kept)*revisitCost) {
		c.Next = c.Postponed
		c.Postponed, c.PostponedAt, c.Kept = 0, time.Time{}, 0
	}
}

// advance moves the cursor past an entry.
func (c *cursor) advance(e entry, v verdict, u usage) {
	c.Next = e.seq + 1
	if v == postpone && c.Postponed == 0 {
		c.Postponed, c.PostponedAt = e.seq, u.now
	}
	if v != remove && c.Postponed != 0 {
		c.Kept++
	}
	if v == remove && e.class == finishedJob {
		c.Limit = u.limit
		if e.stored.After(c.Horizon) {
			c.Horizon = e.stored
		}
	}
}

// Retention describes how long finished jobs are really kept.
type Retention struct {
	// Effective is the age up to which no finished job is missing. It is at most jobrecord.FinalRetention.
	Effective time.Duration
	// Shortened reports that jobs were removed early, and that the bucket has not been enlarged since.
	Shortened bool
}

func (c *cursor) retention(u usage) Retention {
	age := u.now.Sub(c.Horizon)
	if age >= jobrecord.FinalRetention {
		return Retention{Effective: jobrecord.FinalRetention}
	}
	// A limit on messages makes the limit in bytes vary a little.
	return Retention{Effective: age, Shortened: u.limit-u.limit/16 <= c.Limit}
}
