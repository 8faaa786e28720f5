package routing

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/catga/catga-go/internal/encoding/codec"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/outcome"
)

// Codec encodes and decodes message bodies. It must be safe for concurrent use.
type Codec interface {
	// ContentType returns the constant media type by which receivers select the codec, such as "application/json".
	ContentType() string
	// Marshal encodes v.
	Marshal(v any) ([]byte, error)
	// Unmarshal decodes data into the value that v points to.
	Unmarshal(data []byte, v any) error
}

// The built-in codecs, which package cluster describes.
var (
	JSON  Codec = codec.JSON{}
	Bytes Codec = codec.Bytes{}
)

// Encode encodes m with Config.Codec. A Raw passes through unchanged.
func (r *Router) Encode(m interface{ Kind() string }) (Raw, error) {
	if v := reflect.ValueOf(m); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return Raw{}, invalidInput(errors.New("the message is nil"))
	}
	switch raw := m.(type) {
	case Raw:
		return raw, nil
	case *Raw:
		return *raw, nil
	}
	raw, err := r.encodeWith(r.cfg.Codec, m.Kind(), m)
	if err != nil {
		return Raw{}, outcome.NotDelivered(err)
	}
	return raw, nil
}

// EncodeAnswer encodes v as the reply to request. A JSON request always gets a JSON reply, because the caller may not
// have any other codec.
func (r *Router) EncodeAnswer(request Raw, v any) (Raw, error) {
	c := r.cfg.Codec
	if asked, _ := codec.Of(c, request.ContentType); asked == JSON {
		c = JSON
	}
	return r.encodeWith(c, request.Name, v)
}

func (r *Router) encodeWith(c Codec, kind string, v any) (_ Raw, err error) {
	var data []byte
	if _, isJSON := c.(codec.JSON); isJSON {
		data, err = exactjson.Marshal(v, r.warnOfSkippedField)
	} else {
		data, err = c.Marshal(v)
	}
	if _, ok := errors.AsType[*json.UnsupportedValueError](err); ok { // The data is at fault, such as a NaN.
		err = outcome.Invalid(err)
	}
	if err != nil {
		return Raw{}, fmt.Errorf("encode %.200s as %s: %w", kind, c.ContentType(), err)
	}
	return Raw{Name: kind, ContentType: c.ContentType(), Data: data}, nil
}

// Decode decodes m into the value that v points to. The content type of m selects the codec: [JSON], [Bytes] or
// Config.Codec.
func (r *Router) Decode(m Raw, v any) error {
	c, err := codec.Of(r.cfg.Codec, m.ContentType)
	if err == nil {
		err = c.Unmarshal(m.Data, v)
	}
	if err != nil {
		return fmt.Errorf("decode %.200s into a %T: %w", m.Name, v, err)
	}
	return nil
}
