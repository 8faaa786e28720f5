package jobrecord

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The state and the kind of a pointer match those of no job, so no release takes it for a plain one.
const (
	pointerState      = State("series")
	pointerKindSuffix = " (started with Coalesce or Reusable)"
)

// Series is the content of a pointer: the runs of an ID that is started with Coalesce or Reusable. A run that has ended
// may still be listed.
type Series struct {
	Current SeriesRun `json:"current,omitzero"`
	Next    SeriesRun `json:"next,omitzero"`
}

// SeriesRun is an entry of a pointer.
type SeriesRun struct {
	ID     string       `json:"id"`
	Digest string       `json:"digest,omitempty"` // of the body with which the run executes, if it is known
	Body   *EncodedBody `json:"body,omitempty"`   // replaces the body of the run's message
}

// EncodedBody is the body that a later start has given to a run.
type EncodedBody struct {
	ContentType string `json:"content_type,omitempty"`
	Data        []byte `json:"data"`
}

// AsBody returns the form in which a record holds the body. b may be nil.
func (b *EncodedBody) AsBody() *Body {
	if b == nil {
		return nil
	}
	return NewBody(b.ContentType, b.Data)
}

var runIDPattern = regexp.MustCompile(`^(.+)#[A-Z2-7]{16}$`)

// SeriesIDOf returns the ID of the series to which a run belongs, or "" if the ID is not that of a run.
func SeriesIDOf(runID string) string {
	if !strings.Contains(runID, "#") { // Every run asks, and the pattern is slow.
		return ""
	}
	if match := runIDPattern.FindStringSubmatch(runID); match != nil {
		return match[1]
	}
	return ""
}

// NewPointer returns an empty pointer for the runs of a kind.
func NewPointer(id, kind string) Record {
	return Record{ID: id, Kind: kind + pointerKindSuffix, State: pointerState}
}

// IsPointer reports whether the record is the pointer of a series.
func (r *Record) IsPointer() bool { return r.State == pointerState }

// IsSeriesOf reports whether the record is the pointer for the runs of a kind.
func (r *Record) IsSeriesOf(kind string) bool {
	return r.IsPointer() && r.Kind == kind+pointerKindSuffix
}

// BeginSeries replaces a plain job whose work has stopped with a pointer. The caller must have stored [Record.AsFirstRun],
// unless the job was deleted.
type BeginSeries struct {
	// Incarnation is that of the pointer. It makes the remaining messages of the job leftovers.
	Incarnation string

	letter uint64 // see [Replacement]
}

func (e BeginSeries) apply(r *Record, now time.Time) error {
	if r.State == "" || r.IsPointer() {
		return ErrNotFound
	}
	if err := r.checkReplaceable(now); err != nil {
		return err
	}

	p := NewPointer(r.ID, r.Kind)
	p.Notes.Incarnation = e.Incarnation
	p.Letter = e.letter
	p.Keep = r.keepForMessage(now)
	if r.IsRetryable() { // Its dead letter may not have been stored yet.
		p.Keep = now.Add(r.TTL(now)).UTC()
	}
	if first := r.AsFirstRun(); first.IsJob() {
		p.Series.Current.ID = first.ID
	}
	*r = p
	return nil
}

// AsFirstRun returns the outcome of a plain job that has ended, as the record of a run. The same outcome always gets the
// same ID, so concurrent starts store one copy.
func (r *Record) AsFirstRun() Record {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %d %d", r.OutcomeName(), r.State, r.Created, r.Reopened))
	run := r.Summarize()
	run.ID = r.ID + "#" + base32.StdEncoding.EncodeToString(sum[:10])
	run.Labels = r.Labels
	run.Key = r.Key
	run.Digests = r.Digests
	run.StartedBy = r.StartedBy
	run.Created = r.Created
	run.Attempt = r.Attempt
	run.Attempts = r.Attempts
	run.Retention = r.Retention
	run.Deleted = r.Deleted
	run.Acknowledged = r.State == Canceled // No message has the ID of the copy.
	run.Notes = Notes{}                    // The waiters know the job by its plain ID.
	run.Flow.Undo = r.Flow.Undo
	return run
}

// LatestRun returns the ID of the run that was added last.
func (s Series) LatestRun() string { return cmp.Or(s.Next.ID, s.Current.ID) }

// Lists reports whether a run is the current or the next one.
func (s Series) Lists(runID string) bool { return s.Current.ID == runID || s.Next.ID == runID }
