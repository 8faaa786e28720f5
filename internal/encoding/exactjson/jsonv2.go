//go:build goexperiment.jsonv2

package exactjson

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
)

// isV2 reports whether encoding/json is built on encoding/json/v2, as it is without GOEXPERIMENT=nojsonv2. It then calls
// more methods, and obeys the tag options "embed" and "case:strict".
const isV2 = true

// These are the interfaces with which a type takes over its encoding and its decoding.
var (
	marshalerTypes = []reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](), reflect.TypeFor[encoding.TextAppender](),
	}
	unmarshalerTypes = []reflect.Type{reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom]()}
)
