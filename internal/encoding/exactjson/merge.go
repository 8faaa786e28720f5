package exactjson

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Merge completes a read-modify-write of a T, so that a program does not erase the fields that a newer version of it
// has added. It is a three-way merge: stored is the JSON that was read, before is the encoding of the T that was
// decoded from it, and after is the encoding of the modified T. Merge returns after, plus the members of stored that T
// does not know.
//
// There are three cases in which an unknown member cannot be kept, and Merge calls onDrop with its path instead. A
// modified array element has no identity that links it to a stored element. A type with its own UnmarshalJSON may have
// migrated the member to another one, so keeping it would apply the migration again. And a member does not follow a
// value that moves to another map key or field.
func Merge[T any](stored, before, after []byte, onDrop func(path string)) []byte {
	return merger{onDrop}.mergeValue(reflect.TypeFor[T](), "", stored, before, after)
}

type merger struct{ onDrop func(path string) }

type object = map[string]json.RawMessage

func (m merger) mergeValue(t reflect.Type, path string, stored, before, after []byte) []byte {
	t = derefType(t)
	switch {
	case bytes.Equal(stored, before): // Decoding lost nothing.
		return after
	case DecodesItself(t) || hasMethods(t, marshalerTypes...) || hasMethods(t, textMarshalerType):
		m.reportDropped(path, stored, before, after)
		return after
	case t.Kind() == reflect.Struct || t.Kind() == reflect.Map:
		return m.mergeObject(t, path, stored, before, after)
	case t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
		return m.mergeArray(t, path, stored, before, after)
	case bytes.Equal(before, after) && string(stored) != "null":
		return stored // An untouched number or string keeps digits and bytes that its Go type cannot hold.
	}
	return after
}

func (m merger) mergeObject(t reflect.Type, path string, stored, before, after []byte) []byte {
	s, b, a := parseAs[object](stored), parseAs[object](before), parseAs[object](after)
	if a == nil {
		return after
	}
	moved := findMoved(b, a, t.Kind() == reflect.Map)

	changed := false
	for name, value := range s {
		f := field{name: name}
		elemPath := path + "[]" // Map keys are data, so they do not belong in a log.
		if t.Kind() == reflect.Map {
			f.typ = t.Elem()
		} else if known, ok := layoutOf(t).lookup(name); ok {
			f, elemPath = known, known.extendPath(path)
		} else {
			if a[name] == nil {
				a[name], changed = value, true
			}
			continue
		}

		if moved[f.name] {
			m.reportUndecoded(f.typ, elemPath, value, b[f.name])
		}

		switch {
		case b[f.name] != nil && a[f.name] != nil:
			merged := m.mergeValue(f.typ, elemPath, value, b[f.name], a[f.name])
			changed = changed || !bytes.Equal(merged, a[f.name])
			a[f.name] = merged
		case b[f.name] == nil && !f.isCatchAll && t.Kind() == reflect.Struct && derefType(f.typ).Kind() == reflect.Struct:
			// The omitzero option has omitted a struct whose known fields are zero. It may still have unknown ones.
			target := a[f.name]
			if target == nil {
				target = []byte("{}")
			}
			if merged := m.mergeValue(f.typ, elemPath, value, []byte("{}"), target); !bytes.Equal(merged, target) {
				a[f.name], changed = merged, true
			}
		}
	}
	return encodeIf(changed, a, after)
}

// mergeArray matches elements by their content, so unmodified elements keep their unknown members wherever they move.
// Where the match is ambiguous, it drops and reports them rather than attach them to the wrong element.
func (m merger) mergeArray(t reflect.Type, path string, stored, before, after []byte) []byte {
	type array = []json.RawMessage
	s, b, a := parseAs[array](stored), parseAs[array](before), parseAs[array](after)
	unmatched := map[string][]int{} // the indexes in b, by content
	for i := range min(len(s), len(b)) {
		unmatched[string(b[i])] = append(unmatched[string(b[i])], i)
	}
	remaining := map[string]int{}
	for _, elem := range a {
		remaining[string(elem)]++
	}
	ambiguous, editedInPlace := map[string]bool{}, false
	for content, count := range remaining {
		same := unmatched[content]
		editedInPlace = editedInPlace || len(same) == 0 && len(a) == len(b)
		ambiguous[content] = count < len(same) &&
			slices.ContainsFunc(same, func(i int) bool { return !bytes.Equal(s[i], s[same[0]]) })
	}
	changed, modified := false, false
	for k, elem := range a {
		same := unmatched[string(elem)]
		// After an edit in place, an element may equal another one's old content by coincidence.
		if len(same) == 0 || ambiguous[string(elem)] || editedInPlace && same[0] != k {
			modified = true
			continue
		}
		unmatched[string(elem)] = same[1:]
		a[k] = m.mergeValue(t.Elem(), path+"[]", s[same[0]], elem, elem)
		changed = changed || !bytes.Equal(a[k], elem)
	}
	if modified { // Otherwise the unmatched elements were removed on purpose.
		for _, i := range slices.Concat(slices.Collect(maps.Values(unmatched))...) {
			m.reportDropped(path+"[]", s[i], b[i], nil)
		}
	}
	return encodeIf(changed, a, after)
}

// reportDropped reports the members of stored that decoding has lost and that after does not have either.
func (m merger) reportDropped(path string, stored, before, after []byte) {
	if bytes.Equal(stored, before) {
		return
	}
	b, a := parseAs[object](before), parseAs[object](after)
	for name, value := range parseAs[object](stored) {
		if decoded := findMember(b, name); decoded != nil {
			m.reportDropped(joinPath(path, name), value, decoded, findMember(a, name))
		} else if findMember(a, name) == nil {
			m.onDrop(joinPath(path, name))
		}
	}
	s, decoded := parseAs[[]json.RawMessage](stored), parseAs[[]json.RawMessage](before)
	for i := range min(len(s), len(decoded)) {
		m.reportDropped(path+"[]", s[i], decoded[i], nil)
	}
}

// findMember returns the member with a name, ignoring case as encoding/json does, or nil.
func findMember(o object, name string) json.RawMessage {
	if value, ok := o[name]; ok {
		return value
	}
	for other, value := range o {
		if strings.EqualFold(other, name) {
			return value
		}
	}
	return nil
}

// parseAs returns the zero value if data has another shape than T.
func parseAs[T any](data []byte) (v T) {
	_ = json.Unmarshal(data, &v)
	return v
}

// encodeIf returns the encoding of v if it has changed, and otherwise original, which keeps the order of its members.
func encodeIf(changed bool, v any, original []byte) []byte {
	if !changed {
		return original
	}
	data, _ := json.Marshal(v) // All parts are valid JSON.
	return data
}

func joinPath(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }
