package jobspace

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// minAge is how long every entry is spared. It is the deduplication window of messages, within which a
// repeated start or a redelivery must find the job.
const minAge = jobrecord.MinRetention

// class says under which condition an entry of the bucket may be removed, once it is older than minAge.
type class int

const (
	// needed entries stay until they are replaced or expire.
	needed class = iota
	// finishedJob is a record that may go unless one of the related jobs still needs its outcome.
	finishedJob
	// attachment is a page, the pointer of a series, or what remains of a deleted job. It may go once all related records are gone.
	attachment
	// indexSegment only speeds up searches.
	indexSegment
)

// entry is what a sweep knows about a message of the bucket.
type entry struct {
	key     string
	seq     uint64
	size    int64
	stored  time.Time
	ended   time.Time // of a finished job. It precedes stored if the record was rewritten.
	class   class
	related []string // keys of records

	shrinking *shrinking // nil unless the entry is a large finished job
}

// classify describes a message of the bucket. Whatever it does not understand is needed.
func classify(m read.Message, now time.Time) entry {
	key := m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]
	e := entry{key: key, seq: m.Seq, size: int64(len(m.Data)) + entryOverhead, stored: m.Time, ended: m.Time}
	if wire.IsJobReplacedKey(key) {
		if r, err := jobrecord.Decode(m.Data); err == nil {
			e.class, e.related = classifyOutcome(&r)
		}
	} else if owner, ok := wire.ParseJobPageKey(key); ok {
		e.class, e.related = attachment, []string{owner}
	} else if wire.IsJobIndexKey(key) {
		e.class = indexSegment
	} else if r, err := jobrecord.Decode(m.Data); err == nil && wire.IsJobKey(key) && !r.Keep.After(now) {
		e.class, e.related = classifyRecord(&r)
		if e.class == finishedJob {
			e.describeFinished(m, &r, now)
		}
	}
	return e
}

func classifyRecord(r *jobrecord.Record) (class, []string) {
	switch {
	case r.Shelved != "": // If the job was shelved by mistake, its first message can recreate the record, but no other.
		if r.Attempt == 0 && r.Resends == 0 && !r.Doubled {
			return attachment, nil
		}
		return needed, nil
	case r.Notes.CancelChildren: // A child that the cancellation has missed looks at it before it runs.
		return needed, nil
	case r.Tombstone, r.Deleted && r.Acknowledged:
		return attachment, nil
	case r.Retention != 0:
		return needed, nil
	case r.IsPointer():
		return attachment, keysOf(r.Series.Current.ID, r.Series.Next.ID)
	case !r.IsFinal(), r.State == jobrecord.Canceled && !r.Acknowledged: // Without the record, its message would run.
		return needed, nil
	}
	return classifyOutcome(r)
}

func classifyOutcome(r *jobrecord.Record) (class, []string) {
	if r.Notes.Awaited { // The record does not say which job needs it.
		return needed, nil
	}
	return finishedJob, slices.AppendSeq(keysOf(r.Notes.Parent), maps.Keys(r.Notes.Waiters))
}

// keysOf returns the keys of the IDs that are not empty.
func keysOf(ids ...string) (keys []string) {
	for _, id := range ids {
		if id != "" {
			keys = append(keys, wire.JobKey(id))
		}
	}
	return keys
}

// relative is the state of a job on which the removal of other entries depends.
type relative struct {
	exists, mayRun bool
	collected      map[string]bool // the keys of the jobs whose final outcome it has stored
	collectedUntil time.Time       // see jobrecord.Record.CollectedUntil
}

// addSteps notes the outcomes among the stored steps of the job. A failure that can be retried does not count, because
// the job may have to collect the outcome again.
func (r *relative) addSteps(steps map[string]json.RawMessage) {
	for name, data := range steps {
		var outcome jobrecord.Record
		if rest, ok := strings.CutPrefix(name, wire.JobOutcomePrefix); ok && json.Unmarshal(data, &outcome) == nil && outcome.IsFinal() {
			key, _, _ := strings.Cut(rest, " ")
			r.collected[key] = true
		}
	}
}

// planner selects the entries that a sweep removes. It is given the entries in the order of their sequences.
type planner struct {
	relatives map[string]relative // by key; must have the related jobs of the entry that is decided
	removed   map[string]bool     // by key
	kept      int                 // the entries since the last index segment that stay
}

// verdict is the fate of an entry.
type verdict int

const (
	keep     verdict = iota
	postpone         // The entry can become removable without being written again.
	remove
)

func (p *planner) decide(e entry) verdict {
	v := p.judge(e)
	switch {
	case e.class == indexSegment:
		p.kept = 0
	case v == remove:
		p.removed[e.key] = true
	default:
		p.kept++
	}
	return v
}

func (p *planner) judge(e entry) verdict {
	// A segment is worth its space while searches would otherwise read many records.
	if e.class == needed || e.class == indexSegment && p.kept > wire.JobIndexSpan/16 {
		return keep
	}
	for _, key := range e.related {
		r := p.relatives[key]
		switch {
		case p.removed[key]:
		case e.class == attachment && r.exists, r.mayRun && !r.collected[e.key] && !e.ended.Before(r.collectedUntil):
			return postpone
		}
	}
	return remove
}
