package streams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// ErrElsewhere means that another JetStream stores the same messages.
var ErrElsewhere = errors.New("another JetStream behind a leaf node also stores the messages of this cluster, so they would run twice")

// Elsewhere returns ErrElsewhere if another JetStream has a stream with the same name and subject. That happens if
// nodes connect to both sides of a leaf node with JetStream on each side. Then messages arrive on both sides, but
// the nodes of each side see only each other.
//
// It waits so long for the answer of another JetStream if that of this node has the stream. Otherwise, it knows sooner.
func Elsewhere(ctx context.Context, nc *nats.Conn, stream, subject string, wait time.Duration) error {
	own, err := exists(ctx, nc, stream)
	if err != nil {
		return nil //nolint:nilerr // Ensure says what is wrong
	}
	limit := wait
	if !own {
		limit = time.Second // only if a listener does not answer
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	stored := 0
	// Every stream with the subject refuses this message, and tells its name.
	question := &nats.Msg{Subject: subject, Header: nats.Header{jetstream.ExpectedStreamHeader: {"?"}}}
	err = answers(limited, nc, question, func(m *nats.Msg) bool {
		var is struct{ Stream string }
		if json.Unmarshal(m.Data, &is) == nil && is.Stream == stream {
			stored++
		}
		return own && stored < 2 && m.Header.Get("Status") == ""
	})
	// Another node may be creating it: a new stream answers messages a moment before its server admits that it exists.
	for end := time.Now().Add(AnswerWait); err == nil && stored == 1 && !own && time.Now().Before(end); {
		Wait(ctx, again)
		own, err = exists(ctx, nc, stream)
	}
	if err == nil && stored > 0 && (stored > 1 || !own) {
		return fmt.Errorf("%w: let all nodes use one of them, as docs/operations.md says, or give this cluster another name", ErrElsewhere)
	}
	return nil
}

func exists(ctx context.Context, nc *nats.Conn, stream string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerWait)
	defer cancel()
	reply, err := nc.RequestWithContext(ctx, "$JS.API.STREAM.INFO."+stream, nil)
	if err != nil {
		return false, err
	}
	var answer struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(reply.Data, &answer); err != nil {
		return false, err
	}
	if answer.Error != nil && answer.Error.ErrorCode != jetstream.JSErrCodeStreamNotFound {
		return false, answer.Error
	}
	return answer.Error == nil, nil
}
