package access

// A server accepts two forms of ack subjects, and its feature flag js_ack_fc_v2 selects the one that deliveries carry:
//
//	v1: $JS.ACK.<stream>.<consumer>.<five numbers>
//	v2: $JS.ACK.<domain>.<account hash>.<stream>.<consumer>.<five numbers>, and possibly more tokens

// ackV2Pattern matches the v2 ack subjects of a consumer, which may be "*". It spells out the number of tokens, because a
// shorter pattern would also match v1 subjects of any other stream.
func ackV2Pattern(stream, consumer string) string {
	return "$JS.ACK.*.*." + stream + "." + consumer + ".*.*.*.*.>"
}
