// Package codec implements the built-in codecs for message bodies and selects the codec for a received message.
package codec

import (
	"bytes"
	"cmp"
	"encoding"
	"fmt"
	"mime"
	"reflect"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/encoding/exactjson"
)

// Codec has the methods of routing.Codec, which this package cannot import.
type Codec interface {
	ContentType() string
	Marshal(v any) ([]byte, error)
	Unmarshal(data []byte, v any) error
}

// TypeJSON is the content type of JSON, and the default for a message without a Content-Type header.
const TypeJSON = "application/json"

const typeBytes = "application/octet-stream"

// Of returns the codec for a content type, ignoring parameters such as a charset. The node's own codec takes
// precedence, so that it can replace JSON or Bytes.
func Of(own Codec, contentType string) (Codec, error) {
	contentType = cmp.Or(contentType, TypeJSON)
	var known []string
	for _, c := range [...]Codec{own, JSON{}, Bytes{}} {
		if c.ContentType() == contentType {
			return c, nil
		}
		known = append(known, c.ContentType())
	}
	media, _, err := mime.ParseMediaType(contentType)
	switch {
	case err != nil:
		return nil, fmt.Errorf("content type %.100q: %w", contentType, err)
	case media != contentType:
		return Of(own, media)
	}
	slices.Sort(known)
	return nil, fmt.Errorf("no codec for content type %.100q: this node reads %s",
		contentType, strings.Join(slices.Compact(known), ", "))
}

// JSON is the codec for JSON. Package exactjson explains how it differs from encoding/json.
type JSON struct{}

// ContentType returns "application/json".
func (JSON) ContentType() string { return TypeJSON }

// Marshal encodes v as JSON.
func (JSON) Marshal(v any) ([]byte, error) { return exactjson.Marshal(v, nil) }

// Unmarshal decodes data into the value that v points to.
func (JSON) Unmarshal(data []byte, v any) error { return exactjson.Unmarshal(data, v) }

// Bytes is the codec for byte slice types and for types that implement their own binary encoding.
type Bytes struct{}

// ContentType returns "application/octet-stream".
func (Bytes) ContentType() string { return typeBytes }

// Marshal returns the binary encoding of v, or v itself if it is a byte slice.
func (Bytes) Marshal(v any) ([]byte, error) {
	if m, ok := v.(encoding.BinaryMarshaler); ok {
		return m.MarshalBinary()
	}
	if is := reflect.Indirect(reflect.ValueOf(v)); is.IsValid() && isBytes(is.Type()) {
		return is.Bytes(), nil
	}
	return nil, fmt.Errorf("%T is neither a byte slice nor an encoding.BinaryMarshaler", v)
}

// Unmarshal decodes or copies data into the value that v points to.
func (Bytes) Unmarshal(data []byte, v any) error {
	if m, ok := v.(encoding.BinaryUnmarshaler); ok {
		return m.UnmarshalBinary(data)
	}
	if p := reflect.ValueOf(v); p.Kind() == reflect.Pointer && !p.IsNil() && isBytes(p.Type().Elem()) {
		p.Elem().SetBytes(bytes.Clone(data))
		return nil
	}
	return fmt.Errorf("%T is neither a pointer to a byte slice nor an encoding.BinaryUnmarshaler", v)
}

// isBytes reports whether t is a byte slice type, such as "type Frame []byte".
func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}
