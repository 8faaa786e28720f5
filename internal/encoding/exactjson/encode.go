package exactjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/catga/catga-go/internal/outcome"
)

// maxDepth is the deepest nesting that Marshal accepts. encoding/json handles only 10,000 levels, and callers
// embed values in records of their own.
const maxDepth = 9_990

// Marshal is like json.Marshal, but returns an error instead of an encoding that differs from v: if a string is not
// valid UTF-8, if a struct holds data but has no exported fields, or if the nesting is too deep to be decoded. Errors
// that are caused by the data and not by its type are marked with outcome.Invalid.
//
// A struct may hold data in unexported fields beside its exported ones, such as a cache. Marshal cannot tell whether
// that data matters, so it calls onSkip, unless that is nil, with the name of each such field.
func Marshal(v any, onSkip func(field string)) ([]byte, error) {
	data, err := json.Marshal(v)                                                          // This also rejects cycles, which checkValue relies on.
	isRefusedAsDeep := err != nil && strings.HasSuffix(err.Error(), "exceeded max depth") // The error is not exported.
	if isRefusedAsDeep || (len(data) > 2*maxDepth && nestingDepth(data) > maxDepth) {
		return nil, outcome.Invalid(
			fmt.Errorf("the value is nested more than %d levels deep, which cannot be decoded", maxDepth))
	}
	if err != nil {
		return nil, err
	}
	if err := checkValue(reflect.ValueOf(v), onSkip); err != nil {
		return nil, err
	}
	return data, nil
}

// MarshalReadable is like [Marshal], and also verifies that the encoding can be decoded into a T. That is not the case
// if, for example, a field has an interface type with methods, such as error.
func MarshalReadable[T any](v T, onSkip func(field string)) ([]byte, error) {
	data, err := Marshal(v, onSkip)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, new(T)); err != nil {
		return nil, fmt.Errorf("the value could not be read back: %w", err)
	}
	return data, nil
}

// nestingDepth returns the deepest nesting of arrays and objects in valid JSON.
func nestingDepth(data []byte) (deepest int) {
	depth, inString := 0, false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '[' || c == '{':
			depth++
			deepest = max(deepest, depth)
		case c == ']' || c == '}':
			depth--
		}
	}
	return deepest
}

// checkValue visits the parts of v that encoding/json encodes.
func checkValue(v reflect.Value, onSkip func(string)) error {
	switch {
	case !v.IsValid():
		return nil
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface:
		return checkValue(v.Elem(), onSkip)
	}
	if _, ok := asInterface(v, marshalerTypes...); ok {
		reportPromotedMarshaler(v, onSkip)
		return nil
	}
	if m, ok := asInterface(v, textMarshalerType); ok {
		reportPromotedMarshaler(v, onSkip)
		text, err := m.(encoding.TextMarshaler).MarshalText()
		if err != nil {
			return err
		}
		return checkString(string(text))
	}
	switch v.Kind() {
	case reflect.String:
		return checkString(v.String())
	case reflect.Struct:
		return checkStruct(v, onSkip)
	case reflect.Map:
		for key, elem := range v.Seq2() {
			if err := checkValue(key, onSkip); err != nil {
				return err
			}
			if err := checkValue(elem, onSkip); err != nil {
				return err
			}
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() <= reflect.Complex128 { // Booleans and numbers need no check.
			return nil
		}
		for i := range v.Len() {
			if err := checkValue(v.Index(i), onSkip); err != nil {
				return err
			}
		}
	}
	return nil
}

// asInterface returns v or its address if encoding/json would call the methods of one of the interfaces on it.
func asInterface(v reflect.Value, ifaces ...reflect.Type) (any, bool) {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() || !slices.ContainsFunc(ifaces, v.Type().Implements) {
		return nil, false
	}
	return v.Interface(), true
}

func checkString(s string) error {
	if utf8.ValidString(s) {
		return nil
	}
	return outcome.Invalid(fmt.Errorf(
		"the string %.40q is not valid UTF-8, so JSON would change it: use []byte for binary data, or strings.ToValidUTF8", s))
}

func checkStruct(v reflect.Value, onSkip func(string)) error {
	l := layoutOf(v.Type())
	for _, f := range l.skipped {
		// Unexported fields may be in concurrent use, so they are read only if the answer matters.
		if onSkip == nil && len(l.encoded) > 0 || !holdsData(v, f) {
			continue
		}
		if len(l.encoded) == 0 {
			return fmt.Errorf("type %s has no exported fields, so JSON would lose %s: export the fields, "+
				"or implement json.Marshaler and json.Unmarshaler (if it does on its pointer, store a pointer)",
				v.Type(), f.name)
		}
		onSkip(v.Type().String() + "." + f.name)
	}
	for _, f := range l.encoded {
		elem, _ := v.FieldByIndexErr(f.index) // The value is invalid if an embedded pointer is nil.
		if err := checkValue(elem, onSkip); err != nil {
			return err
		}
	}
	return nil
}

func holdsData(v reflect.Value, f field) bool {
	elem, err := v.FieldByIndexErr(f.index)
	if err != nil || elem.Kind() == reflect.Func || elem.Kind() == reflect.Chan {
		return false
	}
	pkg := elem.Type().PkgPath()
	return pkg != "sync" && pkg != "sync/atomic" && !elem.IsZero() // Reading these would be a data race.
}

// reportPromotedMarshaler handles a struct that inherits its marshaler from an embedded field, such as a time.Time.
// Only that field is encoded, so all other fields are skipped.
func reportPromotedMarshaler(v reflect.Value, onSkip func(string)) {
	if onSkip == nil || v.Kind() != reflect.Struct || v.NumField() < 2 {
		return
	}
	encode := func(v reflect.Value) []byte {
		if v.CanAddr() {
			v = v.Addr()
		}
		data, _ := json.Marshal(v.Interface()) // A field that fails to encode is not the source of the marshaler.
		return data
	}
	for i := range v.NumField() {
		if sf := v.Type().Field(i); !sf.Anonymous || !sf.IsExported() || !bytes.Equal(encode(v), encode(v.Field(i))) {
			continue
		}
		for _, f := range layoutOf(v.Type()).encoded {
			if f.index[0] != i && holdsData(v, f) {
				onSkip(v.Type().String() + "." + f.name)
			}
		}
	}
}
