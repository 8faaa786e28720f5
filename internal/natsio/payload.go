package natsio

import "github.com/nats-io/nats.go"

// serverHeaderBytes is a generous bound for the headers of a record, including those that the server adds when it
// republishes the record or answers a direct get.
const serverHeaderBytes = 2 << 10

// MaxRecordBytes returns the largest body that Catga gives a record of its own, such as a checkpoint. It follows the
// connection's max_payload, which can change with every reconnect. A record that the server accepts may still exceed
// max_payload when it is read, and a leaf node closes its connection over such a message.
func MaxRecordBytes(nc *nats.Conn) int {
	limit := int(nc.MaxPayload())
	return max(limit-serverHeaderBytes, limit/2)
}

// FitsWhenRead reports whether m stays within max_payload when the server republishes it or answers a direct get for it.
func FitsWhenRead(nc *nats.Conn, m *nats.Msg) bool {
	const addedBytes = 512 // The subject becomes a header too, and Size includes it.
	return int64(m.Size()+addedBytes) <= nc.MaxPayload()
}
