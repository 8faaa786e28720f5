package streams

import (
	"context"
	"encoding/json"
	"errors"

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

// getAcrossLeafNode is getFromLeader, except that it takes a message from a replica if the leader's reply would be too
// large. The leader still confirms that the last message of a subject has no successor.
func getAcrossLeafNode(ctx context.Context, nc *nats.Conn, stream string, q Query) (Message, bool, error) {
	m, err := getDirect(ctx, nc, stream, q)
	if err != nil {
		return Message{}, false, err
	}
	size := (&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}).Size()
	if m.Seq == 0 || int64(size/3*4+envelopeBytes) <= nc.MaxPayload() {
		return getFromLeader(ctx, nc, stream, q)
	}
	for q.LastBySubj != "" {
		next, found, err := getAcrossLeafNode(ctx, nc, stream, Query{Seq: m.Seq + 1, NextBySubj: q.LastBySubj})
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

// getDirect reads one message from any replica. The sequence is 0 if the replica has no such message, or if the stream
// or the user's permissions do not allow direct gets.
func getDirect(ctx context.Context, nc *nats.Conn, stream string, q Query) (Message, error) {
	subject := "$JS.API.DIRECT.GET." + stream
	denied := func() bool { return errors.Is(PublishDenied(nc, subject), ErrDenied) }
	if denied() {
		return Message{}, nil
	}
	replies := make(chan *nats.Msg, 1)
	sub, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return Message{}, err
	}
	defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.

	request, _ := json.Marshal(q) // A Query always encodes.
	if err := nc.PublishRequest(subject, sub.Subject, request); err != nil {
		return Message{}, ExplainTimeout(nc, err, subject)
	}
	// The server reports a permission violation before it answers the flush.
	flushCtx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	if nc.FlushWithContext(flushCtx) == nil && denied() {
		return Message{}, nil
	}
	select {
	case <-ctx.Done():
		return Message{}, ExplainTimeout(nc, ctx.Err(), subject)
	case reply := <-replies:
		m := DecodeDirect(reply)
		removeServerHeaders(m.Header)
		return m, nil
	}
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
