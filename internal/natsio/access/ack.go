package access

import (
	"context"
	"strings"

	"github.com/nats-io/nats.go"
)

// A server accepts two forms of ack subjects, and its feature flag js_ack_fc_v2 selects the one that deliveries carry:
//
//	v1: $JS.ACK.<stream>.<consumer>.<five numbers>
//	v2: $JS.ACK.<domain>.<account hash>.<stream>.<consumer>.<five numbers>, and possibly more tokens

const (
	ackPrefix   = "$JS.ACK."
	ackV2Tokens = 11
)

// ackV2Pattern matches the v2 ack subjects of a consumer, which may be "*". It spells out the number of tokens, because a
// shorter pattern would also match v1 subjects of any other stream.
func ackV2Pattern(stream, consumer string) string {
	return ackPrefix + "*.*." + stream + "." + consumer + ".*.*.*.*.>"
}

// NeedsAckV1 reports whether the connection's user may acknowledge only with v1 subjects, because its permissions predate
// v2. The caller must then convert the reply subjects of the consumer's deliveries with [ToAckV1].
func NeedsAckV1(ctx context.Context, nc *nats.Conn, stream, consumer string) bool {
	return !Allows(ctx, nc, ackV2Pattern(stream, consumer)) && Allows(ctx, nc, ackPrefix+stream+"."+consumer+".>")
}

// ToAckV1 converts a v2 ack subject to v1. It returns any other subject unchanged.
func ToAckV1(reply string) string {
	if !strings.HasPrefix(reply, ackPrefix) || strings.Count(reply, ".")+1 < ackV2Tokens {
		return reply
	}
	const streamToken = 4
	return ackPrefix + strings.Join(strings.Split(reply, ".")[streamToken:ackV2Tokens], ".")
}
