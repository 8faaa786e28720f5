package jobrecord

import (
	"encoding/json"
	"strings"
	"testing"
)

// An earlier release knows no shrunk jobs. It decodes the result, or shows the code and the error, also from a copy of the
// outcome.
func TestDroppedResultIsNotAnEmptyOne(t *testing.T) {
	large := Record{ID: "x", Kind: "k", State: Done, Result: json.RawMessage(`"` + strings.Repeat("x", maxShrunkText) + `"`), Changed: now}
	shrunk, err := Apply(&large, Shrink{}, now)
	if err != nil {
		t.Fatal(err)
	}

	for _, r := range []Record{*shrunk, shrunk.Summarize(), shrunk.AsFirstRun()} {
		stored, err := Decode(encode(t, r))
		if err != nil || !IsResultDropped(stored.State, stored.Code) || stored.Error == "" || !stored.IsFinal() {
			t.Errorf("got %s, %v, want a final record that says that its result was dropped", encode(t, r), err)
		}
		if json.Unmarshal(stored.Result, new(json.RawMessage)) == nil {
			t.Errorf("the result %q decodes, want an error", stored.Result)
		}
	}
}
