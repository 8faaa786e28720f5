package msgstore

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// Keyed messages are stored by this package and dispatched by package keys, in FIFO order per key. Each key hashes to a
// partition, and all messages of a partition share one subject, so their kind is in a header.

// Key returns the target of messages with an ordering key. Any node that handles the kind may run them, one at a time
// per key. The messages must carry HeaderKey and HeaderKind.
func Key(key string) Target { return wire.KeyTarget(key) }

// Subject returns the full subject under which messages for a destination are stored.
func (s *Store) Subject(destination string) string { return s.names.DestinationSubject(destination) }

// destinationOf returns the destination of a message that is stored under a relative subject. That of a
// message in a lane is the work queue, so its retry or replay is handled even if the kind has no lanes by then.
func destinationOf(subject string, h nats.Header) string {
	if to, kind := wire.ParseDestination(subject); to.IsKeyed() && kind == "" {
		return to.Destination(KindOf(h))
	} else if to == Lane {
		return Any.Destination(kind)
	}
	return subject
}

// KindOf returns the kind of a keyed message, or NoKind if its header is missing or invalid.
func KindOf(h nats.Header) string {
	if kind := h.Get(HeaderKind); wire.CheckKind(kind) == nil {
		return kind
	}
	return NoKind
}
