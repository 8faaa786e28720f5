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

var (
	marshalerType     = reflect.TypeFor[json.Marshaler]()
	unmarshalerType   = reflect.TypeFor[json.Unmarshaler]()
	textMarshalerType = reflect.TypeFor[encoding.TextMarshaler]()
)

// field is a struct field, possibly promoted from an embedded struct.
type field struct {
	name   string // the JSON name
	index  []int  // for reflect.Value.FieldByIndex
	typ    reflect.Type
	tagged bool // whether a tag sets the name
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
	l := &layout{}
	exported := l.collectFields(t, nil, nil)
	for i, f := range exported {
		hidden := false
		for k, other := range exported {
			hidden = hidden || k != i && other.name == f.name && !f.outranks(other)
		}
		if hidden {
			l.skipped = append(l.skipped, f)
		} else {
			l.encoded = append(l.encoded, f)
		}
	}
	layouts.Store(t, l)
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
		name, _, _ := strings.Cut(tag, ",")
		f := field{name: cmp.Or(name, sf.Name), index: append(slices.Clip(index), i), typ: sf.Type, tagged: name != ""}
		embedsStruct := sf.Anonymous && derefType(sf.Type).Kind() == reflect.Struct
		switch {
		case tag == "-":
		case embedsStruct && name == "":
			exported = append(exported, l.collectFields(derefType(sf.Type), f.index, append(slices.Clip(outer), t))...)
		case sf.IsExported() || embedsStruct:
			exported = append(exported, f)
		default:
			l.skipped = append(l.skipped, f)
		}
	}
	return exported
}

// outranks reports whether encoding/json prefers f to another field with the same name.
func (f field) outranks(other field) bool {
	return len(f.index) < len(other.index) || len(f.index) == len(other.index) && f.tagged && !other.tagged
}

// lookup returns the field that encoding/json decodes a JSON name into. It prefers an exact match to one in another
// case.
func (l *layout) lookup(name string) (field, bool) {
	i := slices.IndexFunc(l.encoded, func(f field) bool { return f.name == name })
	if i < 0 {
		i = slices.IndexFunc(l.encoded, func(f field) bool { return strings.EqualFold(f.name, name) })
	}
	if i < 0 {
		return field{}, false
	}
	return l.encoded[i], true
}

func derefType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// hasMethods reports whether t or a pointer to t implements iface.
func hasMethods(t, iface reflect.Type) bool {
	return t.Implements(iface) || reflect.PointerTo(t).Implements(iface)
}
