package jobrecord

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// MaxInputBytes is the size up to which a record keeps the body of its message, and also its headers.
const MaxInputBytes = 4 << 10

// MaxSpareBytes is the size up to which a record can hold a larger body until its first run, so that the reconciler can
// complete an interrupted start.
const MaxSpareBytes = 32 << 10

// Message is a durable message that is ready to be stored. It has the fields of the message of package routing, and
// the same JSON encoding.
type Message struct {
	To     wire.Target   `json:"to"`
	Kind   string        `json:"kind"`
	ID     string        `json:"id,omitempty"`
	Scope  string        `json:"scope,omitempty"`
	Header nats.Header   `json:"header,omitempty"`
	Data   []byte        `json:"data,omitempty"`
	At     time.Time     `json:"at,omitzero"`
	After  time.Duration `json:"after,omitempty"`
	From   string        `json:"from,omitempty"`
}

// Input is what a record keeps of the data that the handler has got. Any part may be missing.
type Input struct {
	Body  *Body  `json:"body,omitempty"`
	Route *Route `json:"route,omitempty"` // dropped when the job is final
	// Values holds some results of steps and values of signals once the job is final, by [ValueKey].
	Values map[string]json.RawMessage `json:"values,omitempty"`
}

// Body is the encoded body of a message. It is in Text if it is valid UTF-8, and otherwise in Data.
type Body struct {
	ContentType string `json:"type,omitempty"`
	Text        string `json:"text,omitempty"`
	Data        []byte `json:"data,omitempty"`
}

// Route is everything else that is needed to send a message again.
type Route struct {
	To     wire.Target `json:"to"`
	Scope  string      `json:"scope,omitempty"`
	Header nats.Header `json:"header,omitempty"`
	From   string      `json:"from,omitempty"`
}

// LargeInput describes a body that is stored in entries of its own, so that the writes of the record do not repeat it.
type LargeInput struct {
	Name        string    `json:"name"`
	ContentType string    `json:"type,omitempty"`
	Parts       int       `json:"parts"`
	Expires     time.Time `json:"expires"`
}

// Size returns the length of the encoded body. b may be nil.
func (b *Body) Size() int {
	if b == nil {
		return 0
	}
	return len(b.Text) + len(b.Data)
}

// HasBody reports whether the body of the job's message is stored, in the record or beside it.
func (r *Record) HasBody() bool { return r.Input.Body != nil || r.Life.LargeInput.Parts > 0 }

// canResend reports whether all of the job's message is stored.
func (r *Record) canResend() bool { return r.HasBody() && r.Input.Route != nil }

// HasSpareInput reports whether the record holds a body only in case its first message was not stored.
func (r *Record) HasSpareInput() bool {
	return r.Input.Body.Size() > MaxInputBytes && !r.Life.KeepsInput
}

// DropSpareInput removes such a body.
func (r *Record) DropSpareInput() {
	if r.HasSpareInput() {
		r.Input.Body = nil
	}
}

// SupplyInput completes a record that a lookup has created for a job in an outbox, if the job has to keep its input.
type SupplyInput struct {
	Incarnation string
	Input       Input
}

func (e SupplyInput) apply(r *Record, _ time.Time) error {
	if !r.Life.KeepsInput || r.HasBody() || r.IsOtherIncarnation(e.Incarnation) {
		return ErrNoChange
	}
	r.keepInput(e.Input)
	return nil
}

// NewBody returns the form in which a record holds a body of any size.
func NewBody(contentType string, data []byte) *Body {
	if utf8.Valid(data) {
		return &Body{ContentType: contentType, Text: string(data)}
	}
	return &Body{ContentType: contentType, Data: data}
}

// Bytes returns the encoded body.
func (b *Body) Bytes() []byte {
	if b.Data != nil {
		return b.Data
	}
	return []byte(b.Text)
}

// InputOf returns all of a message, whether or not a record can keep it.
func InputOf(m Message) Input {
	route := &Route{To: m.To, Scope: m.Scope, From: m.From}
	for name, values := range m.Header {
		if name == wire.HeaderID || name == wire.HeaderContentType {
			continue
		}
		if route.Header == nil {
			route.Header = nats.Header{}
		}
		route.Header[name] = values
	}
	return Input{Body: NewBody(m.Header.Get(wire.HeaderContentType), m.Data), Route: route}
}

// keepInput gives a new record the parts of an input that it can keep.
func (r *Record) keepInput(in Input) {
	if in.Body.Size() > MaxSpareBytes && !r.Life.KeepsInput {
		in.Body = nil
	}
	if in.Route != nil && !in.Route.isStorable() {
		in.Route = nil
	}
	r.Input = in
}

// isStorable reports whether the route is small, and JSON leaves it unchanged.
func (r *Route) isStorable() bool {
	size := len(r.Scope)
	for name, values := range r.Header {
		for _, value := range values {
			if !utf8.ValidString(value) {
				return false
			}
			size += len(name) + len(value)
		}
	}
	return size <= MaxInputBytes
}

// IsComplete reports whether the message can be sent from the input.
func (in Input) IsComplete() bool { return in.Body != nil && in.Route != nil }

// Or fills in the missing parts of the input from another one.
func (in Input) Or(other Input) Input {
	return Input{Body: cmp.Or(in.Body, other.Body), Route: cmp.Or(in.Route, other.Route), Values: in.Values}
}

// FirstMessage returns the message that starts the job, given its complete input. The server deduplicates it within
// this incarnation only, so that the message of a predecessor cannot suppress it.
func (r *Record) FirstMessage(in Input, now time.Time) Message {
	m := Message{
		To:     in.Route.To,
		Kind:   r.Kind,
		ID:     r.ID,
		Scope:  in.Route.Scope,
		Header: make(nats.Header, len(in.Route.Header)+3),
		Data:   in.Body.Bytes(),
		After:  max(r.Due.Sub(now), 0),
		From:   in.Route.From,
	}
	maps.Copy(m.Header, in.Route.Header)
	m.Header.Set(wire.HeaderID, r.ID)
	if in.Body.ContentType != "" {
		m.Header.Set(wire.HeaderContentType, in.Body.ContentType)
	}
	r.Stamp(&m)
	return m
}

// Stamp marks m, whose headers it modifies, as a message of this incarnation of the job.
func (r *Record) Stamp(m *Message) {
	if r.Notes.Incarnation != "" {
		m.Scope += "#" + r.Identity()
		m.Header.Set(wire.HeaderJob, r.Notes.Incarnation)
	}
}

// ShortenDelay makes the first message of the job due when the record says so, however long storing the record has taken.
func (r *Record) ShortenDelay(m *Message, now time.Time) {
	if m.After > 0 && m.After < MaxDelay && !r.Due.IsZero() {
		m.After = max(r.Due.Sub(now), time.Nanosecond) // The message stays a delayed one.
	}
}

// SpareMessage returns a message for a job that may still have another one. There is one per revision of the record. It
// is obsolete once the record is gone.
func (r *Record) SpareMessage(in Input, now time.Time) Message {
	m := r.FirstMessage(in, now)
	m.Scope += "#" + strconv.FormatUint(r.Revision, 10)
	m.Header.Set(wire.HeaderJobAgain, wire.JobKey(r.ID))
	m.After = 0
	return m
}

// HasDigest reports whether the job's message may be the one with a digest. An empty digest is unknown.
func (r *Record) HasDigest(digest string) bool {
	return digest == "" || len(r.Digests) == 0 || slices.Contains(r.Digests, digest)
}

func (r *Record) addDigest(digest string) {
	if digest != "" && !slices.Contains(r.Digests, digest) {
		r.Digests = append(slices.Clip(r.Digests), digest)
	}
}
