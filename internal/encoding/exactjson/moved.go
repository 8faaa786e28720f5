package exactjson

import (
	"bytes"
	"encoding/json"
	"reflect"
)

// Unknown members stay under their key when a value moves to another one. They cannot follow it, because a transfer
// between the balances 5 and 10 looks exactly like a swap, and would give each account the other one's members.

// ReportMoved calls onDrop with the path of each member that T does not know, in those values of a map that seem to have
// moved to another key. The arguments are those of [Merge], by key.
func ReportMoved[T any](stored, before, after map[string]json.RawMessage, onDrop func(path string)) {
	for key := range findMoved(before, after, true) {
		merger{onDrop}.reportUndecoded(reflect.TypeFor[T](), "", stored[key], before[key])
	}
}

// findMoved returns the names whose values have left them and appear under another name. In a map, a value may also
// have been modified on its way from a deleted key to a new one.
func findMoved(before, after object, isMap bool) map[string]bool {
	arrived := map[string]bool{} // by content
	hasNewName := false
	for name, value := range after {
		if !bytes.Equal(value, before[name]) {
			arrived[string(value)] = true
			hasNewName = hasNewName || before[name] == nil
		}
	}

	moved := map[string]bool{}
	for name, value := range before {
		hasMoved := arrived[string(value)] && !bytes.Equal(value, after[name])
		mayBeRenamed := isMap && hasNewName && after[name] == nil
		if hasMoved || mayBeRenamed {
			moved[name] = true
		}
	}
	return moved
}

// reportUndecoded reports the members of stored that decoding it into a t has lost.
func (m merger) reportUndecoded(t reflect.Type, path string, stored, before []byte) {
	if before != nil && !bytes.Equal(stored, before) {
		reportUnknown(t, path, stored, m.onDrop)
		m.mergeValue(t, path, stored, before, before) // This covers the types that decode themselves.
	}
}
