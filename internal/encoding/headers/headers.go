// Package headers separates a user's message headers from those of the protocol, and rejects headers that NATS cannot
// deliver or store intact. The names of the protocol's headers are in package wire.
package headers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// ContentType is the header that names the encoding of a message's body.
const ContentType = wire.HeaderContentType

// Join merges the headers of an outgoing message: the user's headers, then more, which alternates names and values, and
// then the trace headers whose names are still free. The result is nil if there are no headers, and shares its values with
// the arguments. Join returns an error if the user sets a reserved header, or if any name is invalid.
func Join(user, trace nats.Header, more ...string) (nats.Header, error) {
	var h nats.Header
	if size := len(trace) + len(user) + len(more)/2; size > 0 {
		h = make(nats.Header, size)
	}
	for name, values := range user {
		if isReserved(name) {
			return nil, fmt.Errorf("header %.100s is reserved, as are Content-Type and all names that start with Nats- or Catga-: "+
				"use another name", name)
		}
		h[name] = values
	}
	for pair := range slices.Chunk(more, 2) {
		h[pair[0]] = pair[1:]
	}
	for name, values := range trace {
		if h[name] == nil {
			h[name] = values
		}
	}
	for name := range h {
		if !IsValid(name) {
			return nil, fmt.Errorf("header name %.100q is invalid: use letters, digits and any of !#$%%&'*+-.^_`|~", name)
		}
	}
	return h, nil
}

// isReserved reports whether users may not set a header. It ignores letter case.
func isReserved(name string) bool {
	return strings.EqualFold(name, ContentType) ||
		hasPrefixFold(name, wire.NATSHeaderPrefix) || hasPrefixFold(name, wire.CatgaHeaderPrefix)
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// OfUser returns a shallow copy of h without the headers of Catga and NATS, or nil if no header remains.
func OfUser(h nats.Header) nats.Header {
	var user nats.Header
	for name, values := range h {
		if wire.IsProtocolHeader(name) {
			continue
		}
		if user == nil {
			user = make(nats.Header, len(h)+1) // Some callers add one header.
		}
		user[name] = values
	}
	return user
}

// IsValid reports whether nats.go can send a header with the given name.
func IsValid(name string) bool { return (&nats.Msg{Header: nats.Header{name: nil}}).Size() > 0 }

// adjacentNATSHeaders matches text such as "Nats-Schedule,Nats-Schedule-Target". If the value of any header contains it,
// nats-server 2.15 and older fail to find the real header of that name.
var adjacentNATSHeaders = regexp.MustCompile(`Nats-(Msg-Id|Schedule[A-Za-z-]*).?Nats-(Msg-Id|Schedule)`)

// CheckStored returns an error if JetStream cannot store a message with the headers h intact. idAndKey are the message's
// ID, ordering key and lane, which travel in headers and would lose line breaks and surrounding spaces.
func CheckStored(h nats.Header, idAndKey ...string) error {
	for _, text := range idAndKey {
		if strings.Trim(text, " \t") != text || strings.ContainsAny(text, "\r\n") {
			return fmt.Errorf("%.100q cannot be an ID, a key or a lane: remove line breaks, and leading and trailing spaces", text)
		}
	}
	for name, values := range h {
		if slices.ContainsFunc(values, adjacentNATSHeaders.MatchString) {
			return fmt.Errorf("the value of header %.100s has names such as Nats-Msg-Id side by side, which NATS misparses: "+
				"put a word between them", name)
		}
	}
	return nil
}
