package store

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// Messages with a key are stored here and handled by package keys, one of a key after the other. A key
// belongs to one of a few partitions. The kind is in a header, and not in the subject: the server tells
// with each message which one was stored before it under the same subject, so nobody misses one unseen.

// Key is any node that handles the kind. The messages of one key run one after the other. They need both
// headers.
func Key(key string) Target { return wire.KeyTarget(key) }

// Subject returns where the messages of a home are stored.
func (s *Store) Subject(home string) string { return s.names.DestinationSubject(home) }

// homeOf returns the home of a message that is stored there.
func homeOf(subject string, h nats.Header) string {
	if to, kind := wire.ParseDestination(subject); to.IsKeyed() && kind == "" {
		return to.Destination(KindOf(h))
	}
	return subject
}

// KindOf returns the kind of a message with a key.
func KindOf(h nats.Header) string {
	if kind := h.Get(HeaderKind); wire.CheckKind(kind) == nil {
		return kind
	}
	return NoKind
}
