package msgstore

import (
	"maps"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// Packed is a message as an outbox keeps it. Its own fields let [Store.SendBatch] recognize the repeat of a delayed message.
//
// The JSON form is stored in users' outbox tables, so its field names must not change.
type Packed struct {
	Message

	Token    string    `json:"token,omitempty"` // random
	PackedAt time.Time `json:"packed,omitzero"` // by the server's clock
	Row      wire.Row  `json:"row,omitzero"`    // added by the relay of package state or sqltx
}

// rowHeaderSize bounds the headers that only the delayed message of a row has, apart from the name of the cluster.
const rowHeaderSize = 256

// Pack returns m in the form for an outbox, and how many bytes that can add to the headers of the stored message.
func (s *Store) Pack(m Message) (p Packed, extraHeaderBytes int) {
	if !m.mayReplace() {
		return Packed{Message: m}, 0
	}
	return Packed{Message: m, Token: newID(), PackedAt: s.Clock.Now().UTC()}, rowHeaderSize
}

// Unpack returns the message to send.
func (p Packed) Unpack() Message {
	row := p.Row
	if row.Outbox == "" {
		row.Outbox = p.Token // The order of Pack says nothing about the order of an unknown outbox, so the time stays zero.
	} else if row.Time.IsZero() {
		row.Time = p.PackedAt
	}

	m := p.Message
	isRelayedEvent := m.To == Subscribers && p.Row.Outbox != "" // It must not wait for space, which would delay the other rows.
	if isRelayedEvent || (m.mayReplace() && row.Outbox != "") {
		m.Header = nats.Header{}
		maps.Copy(m.Header, p.Header)
		m.Header.Set(wire.HeaderRow, row.String())
	}
	return m
}
