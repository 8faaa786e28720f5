package jsonshape

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

const (
	maxShapeBytes = 1 << 10
	maxShapeDepth = 6
)

// Describe returns an example of the JSON that decodes into a type, or "" if any value does or the example is too
// large. In the example, null stands for any value, and an empty object for one with any fields.
func Describe(t reflect.Type) string {
	data, _ := json.Marshal(buildExample(t, maxShapeDepth)) // It consists of basic types.
	if len(data) > maxShapeBytes || string(data) == "null" {
		return ""
	}
	return string(data)
}

func buildExample(t reflect.Type, depth int) any {
	implements := reflect.PointerTo(t).Implements
	switch kind := t.Kind(); {
	case depth < 0:
		return nil
	case t == reflect.TypeFor[time.Time]():
		return "2030-01-31T15:04:05Z"
	case implements(reflect.TypeFor[json.Unmarshaler]()), t == reflect.TypeFor[json.Number]():
		return nil
	case implements(reflect.TypeFor[encoding.TextUnmarshaler]()), kind == reflect.String:
		return ""
	case kind == reflect.Bool:
		return false
	case kind >= reflect.Int && kind <= reflect.Float64:
		return 0
	case kind == reflect.Pointer:
		return buildExample(t.Elem(), depth-1)
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return ""
	case kind == reflect.Slice, kind == reflect.Array:
		return []any{buildExample(t.Elem(), depth-1)}
	case kind == reflect.Map:
		return map[string]any{}
	case kind == reflect.Struct:
		return buildFields(t, depth)
	}
	return nil
}

func buildFields(t reflect.Type, depth int) map[string]any {
	fields := map[string]any{}
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case tag == "-":
		case f.Anonymous && name == "" && inner.Kind() == reflect.Struct:
			if depth > 0 {
				addMissing(fields, buildFields(inner, depth-1))
			}
		case !f.IsExported():
		case slices.Contains(strings.Split(options, ","), "string"):
			fields[cmp.Or(name, f.Name)] = nil
		default:
			fields[cmp.Or(name, f.Name)] = buildExample(f.Type, depth-1)
		}
	}
	return fields
}

func addMissing(fields, promoted map[string]any) {
	for name, value := range promoted {
		if _, exists := fields[name]; !exists {
			fields[name] = value
		}
	}
}
