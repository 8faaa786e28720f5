package streams

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The stream leader returns a message as JSON with a base64 body, which is a third larger than the message. Servers
// deliver such a reply to their clients even if it exceeds max_payload, but a leaf node that receives one closes its
// connection to the hub, for all its clients. A direct get returns the message as it is, so nodes that may be behind a
// leaf node read large messages that way.

// envelopeBytes is a generous bound for the JSON around a message in the leader's reply.
const envelopeBytes = 1024

// MayCrossLeafNode reports whether JetStream replies may reach nc through a leaf node. Clients cannot see the topology,
// but a server that uses the JetStream of its hub has either no JetStream or a domain of its own.
func MayCrossLeafNode(nc *nats.Conn) bool {
	hasJetStream, _ := nc.ConnectedServerJetStream()
	return !hasJetStream || nc.ConnectedDomain() != ""
}

// getAcrossLeafNode is requestMessage, except that it takes a message from a replica if the leader's reply would be too
// large. The leader is still asked whether the last message of a subject has a successor.
func (r reader) getAcrossLeafNode(ctx context.Context, q Query) (Message, bool, error) {
	found, err := r.askUsableReplicas(ctx, q)
	if err != nil && !isUnusable(err) {
		return Message{}, false, err
	}
	if err != nil || len(found[0]) == 0 {
		return r.requestMessage(ctx, q)
	}
	m := found[0][0]
	removeServerHeaders(m.Header)
	if FitsLeaderReply(r.nc, (&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}).Size()) {
		return r.requestMessage(ctx, q)
	}
	for q.LastBySubj != "" {
		next, found, err := r.getAcrossLeafNode(ctx, Query{Seq: m.Seq + 1, NextBySubj: q.LastBySubj})
		if err != nil {
			return Message{}, false, err
		}
		if !found {
			break
		}
		m = next
	}
	return m, true, nil
}

// CheckLargeRead fails if a message that does not fit the leader's reply could be read only by disconnecting a leaf node.
func CheckLargeRead(ctx context.Context, nc *nats.Conn, stream string, seq uint64) error {
	if !MayCrossLeafNode(nc) {
		return nil
	}
	r := readerOf(nc, stream)
	_, err := r.askUsableReplicas(ctx, Query{Seq: seq})
	if isUnusable(err) && time.Now().Before(r.recall().disabledUntil) {
		return fmt.Errorf("%w: message %d of %s is too large to cross a leaf node without direct gets: "+
			"run `nats stream edit %s --allow-direct`", ErrDiffers, seq, stream, stream)
	}
	return nil
}

// FitsLeaderReply reports whether the reply in which the leader returns a message of a size can cross a leaf node.
func FitsLeaderReply(nc *nats.Conn, size int) bool {
	return int64(size/3*4+envelopeBytes) <= nc.MaxPayload()
}

// removeServerHeaders removes the values that the server appends to the headers of a direct get.
func removeServerHeaders(h nats.Header) {
	for _, name := range []string{jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer} {
		if values := h[name]; len(values) > 1 {
			h[name] = values[:len(values)-1]
		} else {
			delete(h, name)
		}
	}
}
