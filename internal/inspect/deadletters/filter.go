package deadletters

import (
	"errors"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/nats-io/nats.go"
)

// Filter selects the dead letters that match all of its non-zero fields.
type Filter struct {
	Kind  string
	Group string    // The ID of a Group.
	Since time.Time // Matches letters that died at or after this time.
	After uint64    // Matches letters whose Seq is greater.
	Limit int       // The maximum number of letters, oldest first.
	// PerSecond rate-limits ReplayAll so that the handlers can keep up. The default is no limit.
	PerSecond   float64
	Key         string // The ordering key.
	Lane        string
	Header      string // The name of a header that the message must have, in any case.
	HeaderValue string // A value that Header must have.
}

// Ignoring the value would make DropAll remove every dead letter.
var errValueWithoutHeader = errors.New("DeadFilter.HeaderValue is set without DeadFilter.Header: name the header")

// needsIndex reports whether f has a field that the index can match and the server cannot.
func (f Filter) needsIndex() bool { return f.Group != "" || f.Key != "" || f.Lane != "" }

func (f Filter) matchesEntry(e Entry) bool {
	matches := func(want string, have unique.Handle[string]) bool { return want == "" || want == have.Value() }
	return matches(f.Kind, e.kind) && matches(f.Group, e.group) && matches(f.Key, e.key) && matches(f.Lane, e.lane) &&
		!e.Died.Before(f.Since)
}

func (f Filter) matchesHeader(h nats.Header) bool {
	for name, values := range h {
		if strings.EqualFold(name, f.Header) && (f.HeaderValue == "" || slices.Contains(values, f.HeaderValue)) {
			return true
		}
	}
	return false
}
