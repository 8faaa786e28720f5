//go:build !goexperiment.jsonv2

package exactjson

import (
	"encoding/json"
	"reflect"
)

// isV2 reports whether encoding/json is built on encoding/json/v2: see jsonv2.go.
const isV2 = false

// These are the interfaces with which a type takes over its encoding and its decoding.
var (
	marshalerTypes   = []reflect.Type{reflect.TypeFor[json.Marshaler]()}
	unmarshalerTypes = []reflect.Type{reflect.TypeFor[json.Unmarshaler]()}
)
