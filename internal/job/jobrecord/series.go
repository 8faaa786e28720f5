package jobrecord

import (
	"cmp"
	"regexp"
	"strings"
)

// The state and the kind of a pointer match those of no job, so nodes of every release refuse its ID for a plain one.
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

// LatestRun returns the ID of the run that was added last.
func (s Series) LatestRun() string { return cmp.Or(s.Next.ID, s.Current.ID) }

// Lists reports whether a run is the current or the next one.
func (s Series) Lists(runID string) bool { return s.Current.ID == runID || s.Next.ID == runID }
