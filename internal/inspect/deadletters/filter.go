package deadletters

import (
	"errors"
	"slices"
	"strings"
	"unique"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/stats"
)

// Filter adds the matching to the public filter.
type Filter stats.DeadFilter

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
