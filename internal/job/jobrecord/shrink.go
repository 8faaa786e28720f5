package jobrecord

import (
	"cmp"
	"net/http"
	"time"
)

const (
	// maxShrunkText is the size up to which a shrunk record keeps its result, and to which it shortens an error.
	maxShrunkText = 128
	// droppedResult is the [Record.Error] of a successful job whose result was dropped.
	droppedResult = "the result was dropped"
)

// Shrink reduces a final job to what keeps its ID from running again, because its bucket is short of space. It drops the
// input, the timeline, and a large result. The caller removes the pages and the large input.
type Shrink struct{}

func (Shrink) apply(r *Record, _ time.Time) error {
	if !r.IsFinal() {
		return ErrNoChange
	}
	r.Ended = r.EndedAt().UnixMicro()
	r.EndRevision = cmp.Or(r.EndRevision, r.Revision)

	r.dropInput()
	r.dropHistory()

	r.Error = shortenError(r.Error)
	r.Flow.Undo.Error = shortenError(r.Flow.Undo.Error)
	if len(r.Result) > maxShrunkText {
		// Every release preserves these fields when it copies an outcome, shows them, and fails to decode a missing result.
		r.Result = nil
		r.Code = http.StatusGone
		r.Error = droppedResult
	}
	return nil
}

// IsResultDropped reports whether an outcome with this state and code has lost its result to [Shrink].
func IsResultDropped(state State, code int) bool { return state == Done && code == http.StatusGone }

func (r *Record) dropInput() {
	r.Input = Input{}
	r.Life.Body = nil
	r.Life.KeepsInput = false
	r.Life.LargeInput = LargeInput{}
}

func (r *Record) dropHistory() {
	if len(r.Children) > 0 || r.Notes.Paged { // A search still finds the children.
		r.Life.Unlisted = true
	}
	r.Checkpoints = Checkpoints{}
	r.Notes.Paged = false
	r.Notes.Pages = 0

	r.Attempts = nil
	r.Progress = nil
	r.Notes.Wait = Wait{}
	r.Notes.Signals = nil
	r.Notes.Waiters = nil
	r.Life.Began.Note = ""
	r.Life.Dropped = nil
}

func shortenError(text string) string {
	const ellipsis = "…"
	if len(text) <= maxShrunkText {
		return text
	}
	return Truncate(text, maxShrunkText-len(ellipsis)) + ellipsis
}
