// Package jsonshape describes the type of a signal with an example in JSON, and checks values against that example. It
// has no clock and does no I/O.
package jsonshape

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Check returns an error if a value has a wrong type, or a field that the job would ignore.
//
// In the example, null stands for any value, and an empty object for one with any fields. An empty example accepts
// everything. Like package json, Check accepts null anywhere, and ignores the case of field names.
func Check(value []byte, example string) error {
	if example == "" {
		return nil
	}
	v, err := decode(value)
	if err != nil {
		return fmt.Errorf("the value is not valid JSON: %w", err)
	}
	want, _ := decode([]byte(example)) // An invalid example counts as null.
	return compare(v, want, "the value")
}

func decode(data []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}

func compare(value, example any, path string) error {
	if value == nil || example == nil {
		return nil
	}
	if want := describeType(example); describeType(value) != want {
		return fmt.Errorf("%s must be %s", path, want)
	}
	if fields, _ := example.(map[string]any); len(fields) > 0 {
		return compareFields(value.(map[string]any), fields)
	}
	if elements, _ := example.([]any); len(elements) > 0 {
		for i, element := range value.([]any) {
			if err := compare(element, elements[0], fmt.Sprintf("%s[%d]", path, i)); err != nil {
				return err
			}
		}
	}
	return nil
}

func compareFields(value, example map[string]any) error {
	known := slices.Sorted(maps.Keys(example))
	for _, name := range slices.Sorted(maps.Keys(value)) {
		at := slices.Index(known, name)
		if at < 0 {
			at = slices.IndexFunc(known, func(field string) bool { return strings.EqualFold(field, name) })
		}
		if at < 0 {
			return fmt.Errorf("unknown field %.100q (the fields are %s)", name, strings.Join(known, ", "))
		}
		if err := compare(value[name], example[known[at]], "the field "+known[at]); err != nil {
			return err
		}
	}
	return nil
}

func describeType(v any) string {
	switch v.(type) {
	case map[string]any:
		return "an object"
	case []any:
		return "an array"
	case string:
		return "a string"
	case bool:
		return "true or false"
	}
	return "a number"
}
