package queued

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// Message is a message that is waiting.
type Message struct {
	read.Message
	Ref                             string
	State                           stats.QueuedState
	Kind, ID, Key, Lane, Node, From string
	Failures                        int
	Sent, Due                       time.Time
	Group                           string // the consumer group of an event
	LastError                       string // as far as its dispatcher has reported it

	// Destination is where a replay of the message's dead letter goes. Origin names an event's pass over its stream.
	Destination, Origin string

	mark    string // of an event; see groupstate.MarkName
	gapFrom uint64 // all events from this sequence up to this event are finished
}

// setState applies what the keeper of the message knows about it.
func (m *Message) setState(e waiting.Entry) {
	m.State = e.State()
	m.Failures = max(m.Failures, e.Failures)
	m.Due = e.Due
	m.LastError = e.LastError
}

// Describe returns the public form of the message.
func (m Message) Describe() stats.QueuedMessage {
	user := headers.OfUser(m.Header)
	delete(user, headers.ContentType)
	name := m.Kind
	if m.Group != "" {
		name = m.Header.Get(wire.HeaderEvent)
	}
	return stats.QueuedMessage{
		Ref: m.Ref, State: m.State, Kind: m.Kind, Group: m.Group, ID: m.ID, Key: m.Key, Lane: m.Lane, Node: m.Node,
		From: m.From, Failures: m.Failures, Sent: m.Sent, Due: m.Due, Header: user, DropOnly: !m.hasOneHandler(),
		Message: stats.Raw{Name: name, ContentType: m.Header.Get(headers.ContentType), Data: m.Data},
	}
}

// Filter adds the matching to the public filter.
type Filter stats.QueuedFilter

// normalize accepts a state and a kind as people type them. A blank value stays, so that it is refused instead of matching
// everything. IDs, keys and lanes stay too, because their spaces count, and a purge must not guess.
func (f *Filter) normalize() {
	f.State = cmp.Or(stats.QueuedState(strings.ToLower(strings.TrimSpace(string(f.State)))), f.State)
	f.Kind = cmp.Or(strings.TrimSpace(f.Kind), f.Kind)
}

// check reports all problems of the filter.
func (f *Filter) check() error {
	var problems []error
	if f.Kind != "" && f.Kind != wire.NoKind {
		problems = append(problems, wire.CheckKind(f.Kind))
	}
	if f.Group != "" {
		problems = append(problems, wire.CheckGroup(f.Group))
	}
	if f.Node != "" {
		problems = append(problems, wire.CheckNode(f.Node))
	}
	if !slices.Contains([]stats.QueuedState{"", stats.QueuedReady, stats.QueuedDelayed, stats.QueuedRetrying}, f.State) {
		problems = append(problems, fmt.Errorf("unknown state %.40q: use %s, %s or %s",
			f.State, stats.QueuedReady, stats.QueuedDelayed, stats.QueuedRetrying))
	}
	if f.Limit < 0 {
		problems = append(problems, fmt.Errorf("the limit is %d: use 1 or more, or 0 for none", f.Limit))
	}
	if f.Cursor != "" {
		_, err := parseCursor(f.Cursor)
		problems = append(problems, err)
	}
	return outcome.Invalid(errors.Join(problems...))
}

// isSelective reports whether the filter names what it is meant to match. A state or a time alone would match the
// messages of every kind.
func (f *Filter) isSelective() bool {
	return f.Kind != "" || f.Group != "" || f.Key != "" || f.Lane != "" || f.Node != "" || f.ID != "" || len(f.Header) > 0
}

// needsContents reports whether the filter depends on something that only the stored message reveals.
func (f *Filter) needsContents() bool {
	return f.ID != "" || f.Group != "" || len(f.Header) > 0 || !f.SentBefore.IsZero()
}

func (f *Filter) matches(m *Message) bool {
	for name, value := range f.Header {
		if !hasHeader(m.Header, name, value) {
			return false
		}
	}
	return allows(f.Kind, m.Kind) && allows(f.Key, m.Key) && allows(f.Lane, m.Lane) && allows(f.Node, m.Node) &&
		allows(f.Group, m.Group) && allows(f.ID, m.ID) && allows(f.State, m.State) &&
		(f.SentBefore.IsZero() || m.wasSentBefore(f.SentBefore))
}

// allowsKind reports whether messages of a kind can match.
func (f *Filter) allowsKind(kind string) bool {
	group, _, isSubscription := wire.ParseSubscriptionKind(kind)
	return allows(f.Kind, kind) && (f.Group == "" || isSubscription && group == f.Group)
}

// wasSentBefore also considers when a delayed message was accepted, because its Sent changes when it becomes due.
func (m *Message) wasSentBefore(t time.Time) bool {
	if m.Sent.Before(t) {
		return true
	}
	accepted, err := strconv.ParseInt(m.Header.Get(wire.HeaderAccepted), 10, 64)
	return err == nil && time.Unix(0, accepted).Before(t)
}

// allows reports whether a field of a filter is unset or has the given value.
func allows[T ~string](field, value T) bool { return field == "" || field == value }

// hasHeader ignores the case of the name, like the filter for dead letters.
func hasHeader(h nats.Header, name, value string) bool {
	for have, values := range h {
		if strings.EqualFold(have, name) && slices.Contains(values, value) {
			return true
		}
	}
	return false
}
