package jobspace

import (
	"maps"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// Forgetting an ID lets its work run twice, whereas the loss of a result is reported. So large jobs are shrunk first. Small
// ones are left alone, because rewriting them would cost a write for each job and gain little.

const (
	// maxSmallBytes is the size up to which an entry is small. A swept bucket of 1 GiB holds over a million such entries.
	maxSmallBytes = 800
	// youngSlot is the period whose jobs share a sum in [young].
	youngSlot = 10 * time.Second
)

// shrinking is the plan for a large finished job.
type shrinking struct {
	record  *jobrecord.Record
	data    []byte // its encoding
	expires time.Time
	saves   int64 // bytes

	// These entries are removed. There can be further pages.
	input jobrecord.LargeInput
	pages int
}

func (s *shrinking) hasAttachments() bool { return s.input.Parts > 0 || s.pages > 0 }

// describeFinished completes the entry of a finished job, whose message m holds r.
func (e *entry) describeFinished(m read.Message, r *jobrecord.Record, now time.Time) {
	r.Revision = m.Seq
	r.Changed = m.Time
	if r.EndRevision != 0 {
		e.ended = r.EndedAt()
	}

	s := shrinking{input: r.Life.LargeInput}
	if r.Notes.Paged {
		s.pages = max(r.Notes.Pages, 1)
	}
	if e.size <= maxSmallBytes && !s.hasAttachments() {
		return
	}

	ttl, err := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader))
	if err != nil {
		ttl = jobrecord.FinalRetention
	}
	s.expires = m.Time.Add(ttl)
	if s.record, err = jobrecord.Apply(r, jobrecord.Shrink{}, now); err != nil {
		return
	}
	if s.data, err = jobrecord.Encode(s.record); err != nil {
		return
	}
	s.saves = int64(len(m.Data) - len(s.data))

	// An ID or labels can make up most of a record. One that has outlived its TTL was revived by a crash, and must stay hidden.
	isWorthwhile := s.hasAttachments() || s.saves >= e.size/4
	if isWorthwhile && s.expires.After(now) {
		e.shrinking = new(s)
	}
}

// addAttachments credits the jobs among some entries with the size of their pages and inputs, which are usually stored
// right after the final record.
func addAttachments(entries []entry) {
	attached := map[string]int64{}
	for _, e := range entries {
		if owner, ok := wire.ParseJobPageKey(e.key); ok && e.class == attachment {
			attached[owner] += e.size
		}
	}
	for _, e := range entries {
		if e.shrinking != nil && e.shrinking.hasAttachments() {
			e.shrinking.saves += attached[e.key]
		}
	}
}

// savesWithID returns how many bytes the entry can give up while the bucket keeps the ID of its job.
func (e *entry) savesWithID() int64 {
	switch {
	case e.shrinking != nil:
		return max(e.shrinking.saves, 1)
	case e.class == finishedJob && wire.IsJobReplacedKey(e.key): // Another job has the ID.
		return e.size
	}
	return 0
}

// young tracks the space that jobs will give up as soon as they are old enough to be shrunk. A burst of large results would
// otherwise displace every older ID.
type young struct {
	Next  uint64          `json:"next"`            // the lowest sequence that has not been counted
	Saves map[int64]int64 `json:"saves,omitempty"` // bytes, by the Unix time at which all jobs of a slot are old enough
}

// count adds some entries, and forgets those that have come of age.
func (y *young) count(entries []entry, now time.Time) {
	saves := map[int64]int64{}
	maps.Copy(saves, y.Saves)
	for _, e := range entries {
		y.Next = e.seq + 1
		if bytes := e.savesWithID(); bytes > 0 {
			saves[e.stored.Truncate(youngSlot).Add(youngSlot+minAge).Unix()] += bytes
		}
	}

	maps.DeleteFunc(saves, func(due, _ int64) bool { return due <= now.Unix() })
	y.Saves = saves
}

// mayForget returns how many bytes of need may come from removing jobs, once no job is left that could be shrunk now.
//
// A dense bucket does not wait for young results. Its IDs would otherwise leave those so little space that a steady flow of
// them gets new jobs refused.
func (c *cursor) mayForget(u usage, need int64) int64 {
	if u.isDense() {
		return need
	}
	for due, bytes := range c.Young.Saves {
		if due > u.now.Unix() {
			need -= bytes
		}
	}
	return max(need, 0)
}
