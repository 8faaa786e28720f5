package jsonshape

import (
	"encoding"
	"encoding/json"
	"reflect"
	"time"

	"github.com/catga/catga-go/internal/encoding/exactjson"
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
	if t == nil || depth < 0 {
		return nil
	}

	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return "2030-01-31T15:04:05Z"
	case exactjson.DecodesItself(t), t == reflect.TypeFor[json.Number]():
		return nil
	case reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()), kind == reflect.String:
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
	for name, fieldType := range exactjson.Fields(t) {
		fields[name] = buildExample(fieldType, depth-1)
	}
	return fields
}
