package request

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
)

// The reports that nodes gather from each other grow with their load, and a takeover cannot do without them. A report
// that exceeds max_payload is therefore compressed, if the request says that the caller can expand it.

const (
	encodingGzip = "gzip"
	// maxExpandedBytes is the highest max_payload that nats-server allows.
	maxExpandedBytes = 64 << 20
)

// errTooLarge replaces a reply that exceeds the server's max_payload.
var errTooLarge = &outcome.HandlerError{Code: 413, Message: "the answer is too large"}

// requestHeader returns the headers with which r is sent.
func requestHeader(r Request) nats.Header {
	header := headers.OfUser(r.Header)
	if r.gathered && header == nil && strings.HasPrefix(r.Kind, "-") { // Only Catga's own kinds begin with a dash.
		return nats.Header{wire.HeaderEncoding: {encodingGzip}}
	}
	return header
}

// fitReply returns a reply of at most limit bytes. It shortens the text of an error, and otherwise compresses the reply
// if that is allowed, or replaces it with errTooLarge.
func fitReply(a handler.Answer, limit int, mayCompress bool) handler.Answer {
	excess := func() int { return (&nats.Msg{Header: a.Header, Data: a.Data}).Size() - limit }
	switch {
	case excess() <= 0:
		return a
	case a.Header.Get(headerError) != "":
		a.Data = bytes.ToValidUTF8(a.Data[:max(len(a.Data)-excess(), 0)], nil)
	case mayCompress && len(a.Header) == 0:
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(a.Data) // Writing to memory cannot fail.
		_ = w.Close()
		a = handler.Answer{Header: nats.Header{wire.HeaderEncoding: {encodingGzip}}, Data: compressed.Bytes()}
	}
	if excess() > 0 {
		return errorReply(errTooLarge)
	}
	return a
}

// expandReply undoes the compression of fitReply.
func expandReply(a handler.Answer) (handler.Answer, error) {
	if a.Header.Get(wire.HeaderEncoding) != encodingGzip {
		return a, nil
	}
	var data []byte
	r, err := gzip.NewReader(bytes.NewReader(a.Data))
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(r, maxExpandedBytes+1))
	}
	if err == nil && len(data) > maxExpandedBytes {
		err = errTooLarge
	}
	if err != nil {
		return handler.Answer{}, outcome.Unknown(fmt.Errorf("expand a compressed reply: %w", err))
	}
	return handler.Answer{Data: data}, nil
}
