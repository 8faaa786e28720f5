// Package headers tells the headers of the protocol from those of users, and knows which ones NATS cannot bring.
package headers

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// ContentType is the header that says how a body is encoded.
const ContentType = wire.HeaderContentType

// Join returns the headers of a message: those of its user, more names and values, and those of its trace if the others
// have none with these names. It refuses what cannot arrive.
func Join(user, trace nats.Header, more ...string) (nats.Header, error) {
	var h nats.Header
	if size := len(trace) + len(user) + len(more)/2; size > 0 {
		h = make(nats.Header, size)
	}
	for name, values := range user {
		if reserved(name) {
			return nil, fmt.Errorf("the header %s is reserved, like Content-Type and all that begin with Nats- or Catga-: use another name", name)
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
			return nil, fmt.Errorf("the header name %.100q is invalid: use letters, digits and any of !#$%%&'*+-.^_`|~", name)
		}
	}
	return h, nil
}

func reserved(name string) bool {
	return strings.EqualFold(name, ContentType) || len(name) >= 5 && strings.EqualFold(name[:5], wire.NATSHeaderPrefix) || len(name) >= 6 && strings.EqualFold(name[:6], wire.CatgaHeaderPrefix)
}

// OfUser returns a copy of h without the headers of the protocol, or nil if nothing is left.
func OfUser(h nats.Header) nats.Header {
	var users nats.Header
	for name, values := range h {
		if wire.IsProtocolHeader(name) {
			continue
		}
		if users == nil {
			users = make(nats.Header, len(h)+1)
		}
		users[name] = values
	}
	return users
}

// IsValid returns whether nats.go sends headers with that name.
func IsValid(name string) bool { return (&nats.Msg{Header: nats.Header{name: nil}}).Size() > 0 }

// hiding are names of headers such as "Nats-Schedule,Nats-Schedule-Target". In the value of another header, they hide
// the header of that name from nats-server 2.15 and older.
var hiding = regexp.MustCompile(`Nats-(Msg-Id|Schedule[A-Za-z-]*).?Nats-(Msg-Id|Schedule)`)

// CheckStored returns why JetStream cannot store a message with h, or nil. idAndKey are what the user has called it.
func CheckStored(h nats.Header, idAndKey ...string) error {
	for _, text := range idAndKey {
		if strings.Trim(text, " \t") != text || strings.ContainsAny(text, "\r\n") {
			return fmt.Errorf("%.100q cannot be an ID or a key: use text on one line, without spaces at its ends", text)
		}
	}
	for name, values := range h {
		if slices.ContainsFunc(values, hiding.MatchString) {
			return fmt.Errorf("the header %s has names such as Nats-Msg-Id side by side: put a word between them", name)
		}
	}
	return nil
}
