package write

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// Purge removes the messages of a subject before seq, or all of them if seq is 0, and returns their number.
func Purge(ctx context.Context, nc *nats.Conn, stream, subject string, seq uint64) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	request, err := json.Marshal(jetstream.StreamPurgeRequest{Subject: subject, Sequence: seq})
	if err != nil {
		return 0, err
	}
	api := "$JS.API.STREAM.PURGE." + stream
	reply, err := nc.RequestWithContext(ctx, api, request)
	if err != nil {
		return 0, fmt.Errorf("purge %s: %w", subject, access.ExplainTimeout(nc, err, api))
	}
	var answer struct {
		Purged int                 `json:"purged"`
		Error  *jetstream.APIError `json:"error"`
	}
	if err = json.Unmarshal(reply.Data, &answer); answer.Error != nil {
		err = errors.Join(err, answer.Error)
	}
	return answer.Purged, err
}

// Delete removes a message. It returns false if there is none with that sequence.
func Delete(ctx context.Context, nc *nats.Conn, stream string, seq uint64) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	subject := "$JS.API.STREAM.MSG.DELETE." + stream
	reply, err := nc.RequestWithContext(ctx, subject, fmt.Appendf(nil, `{"seq": %d, "no_erase": true}`, seq))
	if err != nil {
		return false, access.ExplainTimeout(nc, err, subject)
	}
	var answer struct{ Error *jetstream.APIError }
	switch err := json.Unmarshal(reply.Data, &answer); {
	case err != nil:
		return false, err
	case answer.Error != nil && answer.Error.ErrorCode != codeDeleteFailed && answer.Error.ErrorCode != codeNoSequence:
		return false, answer.Error
	}
	return answer.Error == nil, nil
}

// The server reports a missing sequence with either code, depending on how it stores the neighboring messages.
const (
	codeNoSequence   jetstream.ErrorCode = 10043
	codeDeleteFailed jetstream.ErrorCode = 10057
)
