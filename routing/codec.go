package routing

import (
	"fmt"

	"github.com/catga/catga-go/internal/codec"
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

// JSON is the default codec. It uses encoding/json. A body without a Content-Type is decoded as JSON.
var JSON Codec = codec.JSON{}

// Bytes is the codec for bodies that are already bytes. It accepts types whose underlying type is []byte, pointers to
// them, and implementations of encoding.BinaryMarshaler and encoding.BinaryUnmarshaler.
var Bytes Codec = codec.Bytes{}

// Encode encodes v with Config.Codec as a message of the given kind.
func (r *Router) Encode(kind string, v any) (Raw, error) { return encodeWith(r.cfg.Codec, kind, v) }

// EncodeAnswer encodes v as the reply to request. A JSON request always gets a JSON reply, because the caller may not
// have any other codec.
func (r *Router) EncodeAnswer(request Raw, v any) (Raw, error) {
	c := r.cfg.Codec
	if asked, _ := codec.Of(c, request.ContentType); asked == JSON {
		c = JSON
	}
	return encodeWith(c, request.Name, v)
}

func encodeWith(c Codec, kind string, v any) (Raw, error) {
	data, err := c.Marshal(v)
	if err != nil {
		return Raw{}, fmt.Errorf("encode %s as %s: %w", kind, c.ContentType(), err)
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
		return fmt.Errorf("decode %s into a %T: %w", m.Name, v, err)
	}
	return nil
}
