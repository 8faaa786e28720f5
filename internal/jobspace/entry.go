package jobspace

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// minAge is how long every entry is spared. It is the deduplication window of messages: if an ID could be started again
// sooner, the server would drop the new job's message as a duplicate.
const minAge = 2 * time.Minute

// class says under which condition an entry of the bucket may be removed, once it is older than minAge.
type class int

const (
	// needed entries stay until they are replaced or expire.
	needed class = iota
	// finishedJob is a record that may go unless one of the related jobs still needs its outcome.
	finishedJob
	// attachment is a page or the pointer of a series. It may go once all related records are gone.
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
	class   class
	related []string // keys of records
}

// record has the fields of a job's record, or of one of its pages, that decide about removal.
type record struct {
	State     string
	Code      int
	Retention time.Duration
	Steps     map[string]json.RawMessage
	Series    struct{ Current, Next struct{ ID string } }
	Full      bool // of a page

	notes struct {
		Parent, Generation string
		Paged, Awaited     bool
		Waiters            map[string]string
	}
}

func decodeRecord(data []byte) (r record, err error) {
	if len(data) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, err
	}
	if notes, ok := r.Steps[wire.JobNotesKey]; ok {
		err = json.Unmarshal(notes, &r.notes)
	}
	return r, err
}

// isSettled reports whether the job is done or rejected, so that no message of it is left.
func (r *record) isSettled() bool {
	return r.State == "done" || r.State == "failed" && r.Code > 0 && r.Code < 500
}

// mayRun reports whether the job exists and its handler can still be called.
func (r *record) mayRun() bool { return r.State != "" && r.State != "canceled" && !r.isSettled() }

// outcomeStep returns the step under which a job stores the outcome of the job with the given key.
func outcomeStep(key string) string { return "catga:job " + key }

// classify describes a message of the bucket. Whatever it does not understand is needed.
func classify(m streams.Message) entry {
	key := m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]
	e := entry{key: key, seq: m.Seq, size: int64(len(m.Data)) + entryOverhead, stored: m.Time}
	if owner, ok := wire.ParseJobPageKey(key); ok {
		e.class, e.related = attachment, []string{owner}
	} else if wire.IsJobIndexKey(key) {
		e.class = indexSegment
	} else if r, err := decodeRecord(m.Data); err == nil && wire.IsJobKey(key) {
		e.class, e.related = classifyRecord(&r)
	}
	return e
}

func classifyRecord(r *record) (class, []string) {
	switch {
	case r.Retention != 0:
		return needed, nil
	case r.State == "series":
		return attachment, keysOf(r.Series.Current.ID, r.Series.Next.ID)
	case !r.isSettled(): // Without its record, a canceled job would run if its message is still queued.
		return needed, nil
	case r.notes.Awaited: // The record does not say which job needs it.
		return needed, nil
	}
	return finishedJob, slices.AppendSeq(keysOf(r.notes.Parent), maps.Keys(r.notes.Waiters))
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
	steps          map[string]bool // the names of its stored steps, if it may run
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
		case e.class == attachment && r.exists, r.mayRun && !r.steps[outcomeStep(e.key)]:
			return postpone
		}
	}
	return remove
}
