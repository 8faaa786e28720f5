package natsio

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
)

// codeBatchTooLarge means that an atomic batch has more messages than the server allows.
const codeBatchTooLarge jetstream.ErrorCode = 10199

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

// ExplainTooLarge wraps the error of a write in [outcome.ErrTooLarge] and names the setting, if the write has exceeded a
// limit of NATS. Otherwise it returns err.
func ExplainTooLarge(err error, stream string) error {
	var limit string
	switch {
	case errors.Is(err, nats.ErrMaxPayload):
		limit = "max_payload of the NATS server"
	case Code(err) == jetstream.JSErrCodeStreamMessageExceedsMaximum:
		limit = "max_msg_size of the stream " + stream + ", which includes headers"
	case Code(err) == CodeHeaderSize:
		limit = "the limit of NATS for headers"
	case Code(err) == codeBatchTooLarge:
		limit = "jetstream.limits.batch.max_msgs of the NATS server"
	default:
		return err
	}
	return fmt.Errorf("%w: the write exceeds %s (%w)", outcome.ErrTooLarge, limit, err)
}
