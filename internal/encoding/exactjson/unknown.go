package exactjson

import (
	"encoding/json"
	"reflect"
)

// reportUnknown calls onUnknown with the path of each member of stored for which the type t has no field. It skips the
// types that decode themselves, which may have any use for a member.
func reportUnknown(t reflect.Type, path string, stored []byte, onUnknown func(path string)) {
	t = derefType(t)
	if DecodesItself(t) {
		return
	}

	switch t.Kind() {
	case reflect.Struct:
		for name, value := range parseAs[object](stored) {
			if f, ok := layoutOf(t).lookup(name); ok {
				reportUnknown(f.typ, f.extendPath(path), value, onUnknown)
			} else {
				onUnknown(joinPath(path, name))
			}
		}
	case reflect.Map:
		for _, value := range parseAs[object](stored) {
			reportUnknown(t.Elem(), path+"[]", value, onUnknown) // Map keys are data, so they do not belong in a log.
		}
	case reflect.Slice, reflect.Array:
		for _, value := range parseAs[[]json.RawMessage](stored) {
			reportUnknown(t.Elem(), path+"[]", value, onUnknown)
		}
	default:
	}
}
