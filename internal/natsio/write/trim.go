package write

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Trim removes the messages that match a filter, except for the newest ones. keep must be positive.
func Trim(ctx context.Context, nc *nats.Conn, stream, filter string, keep uint64) error {
	request, _ := json.Marshal(jetstream.StreamPurgeRequest{Subject: filter, Keep: keep}) // It always encodes.
	if err := requestRemoval(ctx, nc, "$JS.API.STREAM.PURGE.", stream, request, nil); err != nil {
		return fmt.Errorf("trim %s: %w", filter, err)
	}
	return nil
}
