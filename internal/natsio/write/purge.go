package write

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
)

// Purge removes the messages of a subject before seq, or all of them if seq is 0, and returns their number.
func Purge(ctx context.Context, nc *nats.Conn, stream, subject string, seq uint64) (int, error) {
	request, _ := json.Marshal(jetstream.StreamPurgeRequest{Subject: subject, Sequence: seq}) // It always encodes.
	var result struct{ Purged int }
	if err := requestRemoval(ctx, nc, "$JS.API.STREAM.PURGE.", stream, request, &result); err != nil {
		return 0, fmt.Errorf("purge %s: %w", subject, err)
	}
	return result.Purged, nil
}

// DeleteWithRetries is [Delete] through transient errors. It reports whether it has certainly removed the message, and
// otherwise whether an attempt without an answer may have done so.
func DeleteWithRetries(ctx context.Context, nc *nats.Conn, stream string, seq uint64) (certainly, possibly bool, err error) {
	err = natsio.Retry(ctx, nc, func(ctx context.Context) (err error) {
		certainly, err = Delete(ctx, nc, stream, seq)
		possibly = possibly || natsio.MayBeStored(err)
		return err
	})
	return certainly, possibly && err == nil, err
}

// Delete removes a message. It returns false if there is none with that sequence.
func Delete(ctx context.Context, nc *nats.Conn, stream string, seq uint64) (bool, error) {
	request := fmt.Appendf(nil, `{"seq": %d, "no_erase": true}`, seq)
	err := requestRemoval(ctx, nc, "$JS.API.STREAM.MSG.DELETE.", stream, request, nil)
	if natsio.IsMissingSequence(err) {
		return false, nil
	}
	return err == nil, err
}

// requestRemoval makes a request whose error that the stream does not exist is confirmed.
func requestRemoval(ctx context.Context, nc *nats.Conn, api, stream string, request []byte, result any) error {
	if err := awaitHoldsForRemoval(ctx, nc, stream); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	return read.ConfirmMissing(ctx, nc, stream, func() error {
		return access.ExplainTimeout(nc, natsio.RequestAPI(ctx, nc, api+stream, request, result), api+stream)
	})
}
