package exactjson

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
)

var textMarshalerType = reflect.TypeFor[encoding.TextMarshaler]()

// field is a struct field, possibly promoted from an embedded struct.
type field struct {
	name   string // the JSON name
	index  []int  // for reflect.Value.FieldByIndex
	typ    reflect.Type
	tagged bool // whether a tag sets the name

	options    []string // those of its tag
	isCatchAll bool     // It is an embedded map or jsontext.Value, which gets the members that match no other field.
}

// layout divides the fields of a struct by how encoding/json treats them. A field tagged `json:"-"` is in neither list.
type layout struct {
	encoded []field
	skipped []field // unexported, or hidden by another field with the same name
}

var layouts sync.Map // reflect.Type to *layout

// layoutOf returns the layout of a struct type.
func layoutOf(t reflect.Type) *layout {
	if cached, ok := layouts.Load(t); ok {
		return cached.(*layout)
	}
	l := newLayout(t)
	layouts.Store(t, l)
	return l
}

// newLayout is layoutOf without the cache.
func newLayout(t reflect.Type) *layout {
	l := &layout{}
	exported := l.collectFields(t, nil, nil)
	for i, f := range exported {
		hidden := false
		for k, other := range exported {
			hidden = hidden || k != i && other.name == f.name && other.isCatchAll == f.isCatchAll && !f.outranks(other)
		}
		if hidden {
			l.skipped = append(l.skipped, f)
		} else {
			l.encoded = append(l.encoded, f)
		}
	}
	return l
}

// collectFields returns the exported fields of t and of the structs that it embeds, and adds the others to l.skipped.
// outer lists the structs that embed t, which stops the recursion for a struct that embeds a pointer to itself.
func (l *layout) collectFields(t reflect.Type, index []int, outer []reflect.Type) (exported []field) {
	if slices.Contains(outer, t) {
		return nil
	}
	for i := range t.NumField() {
		sf := t.Field(i)
		tag := sf.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		f := field{name: cmp.Or(name, sf.Name), index: append(slices.Clip(index), i), typ: sf.Type, tagged: name != ""}
		f.options = strings.Split(options, ",")

		inner := derefType(sf.Type)
		hasEmbedOption := isV2 && sf.IsExported() && name == "" && slices.Contains(f.options, "embed")
		embedsStruct := (sf.Anonymous || hasEmbedOption) && inner.Kind() == reflect.Struct
		f.isCatchAll = hasEmbedOption && holdsMembers(inner)

		switch {
		case tag == "-":
		case embedsStruct && name == "":
			exported = append(exported, l.collectFields(inner, f.index, append(slices.Clip(outer), t))...)
		case sf.IsExported() || embedsStruct:
			exported = append(exported, f)
		default:
			l.skipped = append(l.skipped, f)
		}
	}
	return exported
}

// holdsMembers reports whether t can hold the members of any object.
func holdsMembers(t reflect.Type) bool {
	isMap := t.Kind() == reflect.Map && t.Key().Kind() == reflect.String
	return isMap || t == reflect.TypeFor[json.RawMessage]() // That is an alias of jsontext.Value.
}

// outranks reports whether encoding/json prefers f to another field with the same name.
func (f field) outranks(other field) bool {
	return len(f.index) < len(other.index) || len(f.index) == len(other.index) && f.tagged && !other.tagged
}

// lookup returns the field that encoding/json decodes a JSON name into. It prefers an exact match to one in another
// case, and that to an element of the catch-all field.
func (l *layout) lookup(name string) (field, bool) {
	i := slices.IndexFunc(l.encoded, func(f field) bool { return !f.isCatchAll && f.name == name })
	if i < 0 {
		i = slices.IndexFunc(l.encoded, func(f field) bool { return f.ignoresCase() && strings.EqualFold(f.name, name) })
	}
	if i >= 0 {
		return l.encoded[i], true
	}

	i = slices.IndexFunc(l.encoded, func(f field) bool { return f.isCatchAll })
	if i < 0 {
		return field{}, false
	}
	elem := derefType(l.encoded[i].typ)
	if elem.Kind() == reflect.Map {
		elem = elem.Elem()
	}
	return field{name: name, typ: elem, isCatchAll: true}, true
}

func (f field) ignoresCase() bool {
	isStrict := isV2 && slices.Contains(f.options, "case:strict")
	return !isStrict && !f.isCatchAll
}

// extendPath returns the path of f in a struct. Map keys are data, so they do not belong in a log.
func (f field) extendPath(path string) string {
	if f.isCatchAll {
		return path + "[]"
	}
	return joinPath(path, f.name)
}

// Fields returns the types of the members that encoding/json decodes into a struct, by name. The type is nil if the member
// has the option "string". The map is empty if the struct accepts any member.
func Fields(t reflect.Type) map[string]reflect.Type {
	types := map[string]reflect.Type{}
	for _, f := range newLayout(t).encoded {
		switch {
		case f.isCatchAll:
			return nil
		case slices.Contains(f.options, "string"):
			types[f.name] = nil
		default:
			types[f.name] = f.typ
		}
	}
	return types
}

func derefType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// DecodesItself reports whether t has its own method for decoding JSON.
func DecodesItself(t reflect.Type) bool { return hasMethods(t, unmarshalerTypes...) }

// hasMethods reports whether t or a pointer to t implements one of the interfaces.
func hasMethods(t reflect.Type, ifaces ...reflect.Type) bool {
	return slices.ContainsFunc(ifaces, t.Implements) || slices.ContainsFunc(ifaces, reflect.PointerTo(t).Implements)
}
