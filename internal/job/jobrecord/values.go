package jobrecord

import (
	"encoding/json"
	"maps"
	"slices"
)

// MaxKeptBytes limits the results of steps and the values of signals that a final record keeps, including their names.
const MaxKeptBytes = 1 << 10

// ValueKey returns the key of a step's result or a signal's value in [Input.Values].
func ValueKey(t CheckpointType, key string) string { return string(t) + " " + key }

// FindValue returns the result of a step or the value of a signal, or nil if it is no longer stored. steps holds the
// results of the record and its pages.
func (r *Record) FindValue(t CheckpointType, key string, steps map[string]json.RawMessage) json.RawMessage {
	switch {
	case r.IsFinal():
		return r.Input.Values[ValueKey(t, key)]
	case t == TypeSignal:
		return r.Notes.Signals[key].Value
	}
	return steps[key]
}

// keepValues copies what fits of the signals, and then of the steps in the record, to [Input.Values].
func (r *Record) keepValues() {
	if len(r.Notes.Signals)+len(r.Finished) == 0 {
		return
	}
	kept := map[string]json.RawMessage{}
	space := MaxKeptBytes
	keep := func(key string, value json.RawMessage) {
		if size := len(key) + len(value); len(value) > 0 && size <= space && !IsPlaceholder(key, value) {
			kept[key] = value
			space -= size
		}
	}
	for _, key := range slices.Sorted(maps.Keys(r.Notes.Signals)) {
		keep(ValueKey(TypeSignal, key), r.Notes.Signals[key].Value)
	}
	for _, c := range r.Finished {
		if c.Type == TypeStep && c.Note != NoteNoResult {
			keep(ValueKey(TypeStep, c.Name), r.Steps[c.Name])
		}
	}
	if len(kept) > 0 {
		r.Input.Values = kept
	}
}
