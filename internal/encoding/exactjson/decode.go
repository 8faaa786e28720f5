package exactjson

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
)

const (
	// safeDigits is the number of decimal digits that always survive a round trip through a float64.
	safeDigits = 15
	// floatDigits is the largest number of significant digits that an encoder needs for a float64.
	floatDigits = 17
)

// Unmarshal is like json.Unmarshal, except for numbers that are decoded into an interface and that a float64 would
// change. Such a number becomes an int64 or a uint64 if it fits, and a json.Number otherwise. All other numbers become
// float64 as usual. Types that implement json.Unmarshaler decode their own numbers.
func Unmarshal(data []byte, v any) error {
	if !hasLongNumber(data) || !json.Valid(data) {
		return json.Unmarshal(data, v)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(v); err != nil {
		return err
	}
	convertNumbers(reflect.ValueOf(v))
	return nil
}

// hasLongNumber reports whether data may contain a number with more than safeDigits digits.
func hasLongNumber(data []byte) bool {
	digits := 0
	for _, c := range data {
		switch {
		case '0' <= c && c <= '9':
			if digits++; digits > safeDigits {
				return true
			}
		case c != '.':
			digits = 0
		}
	}
	return false
}

// convertNumbers replaces each json.Number that the decoder has stored in an interface.
func convertNumbers(v reflect.Value) {
	if !v.IsValid() || v.Kind() != reflect.Pointer && v.Type().Name() != "" && DecodesItself(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		convertNumbers(v.Elem())
	case reflect.Interface:
		if !v.CanSet() {
			return
		}
		if n, ok := v.Interface().(json.Number); ok {
			v.Set(reflect.ValueOf(exactNumber(n)))
		} else {
			convertNumbers(v.Elem())
		}
	case reflect.Struct:
		for _, f := range layoutOf(v.Type()).encoded {
			elem, _ := v.FieldByIndexErr(f.index) // The value is invalid if an embedded pointer is nil.
			convertNumbers(elem)
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() <= reflect.Complex128 { // Booleans and numbers contain no interface.
			return
		}
		for i := range v.Len() {
			convertNumbers(v.Index(i))
		}
	case reflect.Map:
		elem := reflect.New(v.Type().Elem()).Elem() // Map elements are not addressable, so each is converted in a copy.
		for key, value := range v.Seq2() {
			elem.Set(value)
			convertNumbers(elem)
			v.SetMapIndex(key, elem)
		}
	}
}

// exactNumber returns n as a float64 if that loses nothing, and otherwise as an int64, a uint64 or a json.Number.
func exactNumber(n json.Number) any {
	text := n.String()
	f, err := n.Float64()
	if err != nil {
		return n
	}
	// An integer must have exactly the value of the float64, which in turn must encode as the same digits again.
	sameDigits := strconv.FormatFloat(f, 'f', -1, 64) == text
	if i, err := n.Int64(); err == nil {
		if sameDigits && f < math.MaxInt64 && int64(f) == i {
			return f
		}
		return i
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		if sameDigits && f < math.MaxUint64 && uint64(f) == u {
			return f
		}
		return u
	}
	mantissa, _, _ := strings.Cut(strings.ToLower(text), "e")
	if len(strings.Trim(strings.ReplaceAll(mantissa, ".", ""), "-0")) > floatDigits {
		return n
	}
	return f
}
