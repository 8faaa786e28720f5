package write

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// batchHeaderBytes is what the ID of a batch and a position of three digits add to the headers of a message.
const batchHeaderBytes = 69

// exceedsMaxMsgSize reports whether a stream has refused a message because of its max_msg_size.
func exceedsMaxMsgSize(err error) bool {
	return natsio.Code(err) == jetstream.JSErrCodeStreamMessageExceedsMaximum
}

// findOversized returns the server's refusal of a message that exceeds the stream's max_msg_size, or nil. Only the last
// message of a batch gets a reply, which then merely calls the batch incomplete.
func (j *judge) findOversized(ctx context.Context, ms []*nats.Msg) error {
	info, err := read.CurrentInfo(ctx, j.js, j.stream)
	if err != nil || info.Config.MaxMsgSize <= 0 {
		return nil //nolint:nilerr // The batch is retried, and its next refusal leads here again.
	}

	isOversized := func(m *nats.Msg) bool {
		return m.Size()-len(m.Subject)-len(m.Reply)+batchHeaderBytes > int(info.Config.MaxMsgSize)
	}
	if !slices.ContainsFunc(ms, isOversized) {
		return nil
	}
	return &jetstream.APIError{
		Code: 400, ErrorCode: jetstream.JSErrCodeStreamMessageExceedsMaximum, Description: "message size exceeds maximum allowed",
	}
}
