package integrity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// This file transfers messages between two replicas of a stream that has no leader, one block per request.

const (
	// excerptTimeout bounds the transfer of one block, including the wait for the routes of a new scout.
	excerptTimeout    = 30 * time.Second
	excerptRetryDelay = 100 * time.Millisecond
)

// excerptRequest is a request on wire.ReadBlocks.
type excerptRequest struct {
	Stream string `json:"stream"`
	After  int    `json:"after"` // the block of the previous response
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
}

// excerptResponse precedes the records, which follow in as many messages as the maximum payload requires.
type excerptResponse struct {
	Block int    `json:"block"`
	Size  int    `json:"size"`
	Error string `json:"error,omitempty"`
}

// serveExcerpts answers the requests of other servers until ctx is done.
func serveExcerpts(ctx context.Context, i *instance.Instance) {
	sys, err := i.ConnectSystem(ctx)
	if err != nil {
		return // The server is stopping.
	}
	defer sys.Close()

	_, _ = sys.Subscribe(wire.ReadBlocks(i.NATS.Name()), func(m *nats.Msg) { // It fails only if the server is stopping.
		e, err := readExcerpt(i, m.Data)
		response := excerptResponse{Block: e.Block, Size: len(e.Records)}
		if err != nil {
			response.Error = err.Error()
		}

		head, _ := json.Marshal(response)
		_ = m.Respond(head) // The other server notices a lost message.
		for part := range slices.Chunk(e.Records, int(sys.MaxPayload())) {
			_ = m.Respond(part)
		}
	})
	<-ctx.Done()
}

func readExcerpt(i *instance.Instance, request []byte) (filestore.Excerpt, error) {
	var r excerptRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return filestore.Excerpt{}, err
	}

	// The other server takes an absent message for a deleted one, and this server may have lost its disk since the survey.
	streams, err := i.ListStreams(server.JSzOptions{})
	if err != nil {
		return filestore.Excerpt{}, err
	}
	if own, exists := streams[r.Stream]; !exists || own.State.LastSeq < r.Last {
		return filestore.Excerpt{}, fmt.Errorf("its copy ends before sequence %d", r.Last)
	}

	files := filestore.New(i.Dir.Store(), i.Spec.Options.JetStreamKey, i.Spec.Options.JetStreamOldKey)
	return files.ReadExcerpt(r.Stream, r.After, filestore.Range{First: r.First, Last: r.Last})
}

// fetchMessages appends the messages that another server has to a copy that lacks them.
func (s *Store) fetchMessages(ctx context.Context, sys *nats.Conn, plan completion, c *filestore.Copy) error {
	request := excerptRequest{Stream: c.Name, First: c.Unfetched.First, Last: plan.reach}
	for {
		e, err := requestExcerpt(ctx, sys, plan.source, request)
		if err != nil || e.Block == 0 {
			return err
		}
		if err := s.files.AppendExcerpt(c, e); err != nil {
			return err
		}
		request.After = e.Block
	}
}

func requestExcerpt(ctx context.Context, sys *nats.Conn, source string, request excerptRequest) (filestore.Excerpt, error) {
	ctx, cancel := context.WithTimeout(ctx, excerptTimeout)
	defer cancel()
	for {
		e, err := receiveExcerpt(ctx, sys, source, request)
		if !errors.Is(err, nats.ErrNoResponders) || !natsio.Sleep(ctx, excerptRetryDelay) {
			return e, err
		}
	}
}

func receiveExcerpt(ctx context.Context, sys *nats.Conn, source string, request excerptRequest) (e filestore.Excerpt, _ error) {
	replies, err := sys.SubscribeSync(sys.NewInbox())
	if err != nil {
		return e, err
	}
	defer func() { _ = replies.Unsubscribe() }() // It fails only if the connection is closed.

	body, _ := json.Marshal(request)
	if err := sys.PublishRequest(wire.ReadBlocks(source), replies.Subject, body); err != nil {
		return e, err
	}
	head, err := replies.NextMsgWithContext(ctx)
	if err != nil {
		return e, err
	}
	var response excerptResponse
	if err := json.Unmarshal(head.Data, &response); err != nil {
		return e, err
	}
	if response.Error != "" {
		return e, errors.New(response.Error)
	}

	e.Block = response.Block
	for len(e.Records) < response.Size {
		part, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return e, err
		}
		e.Records = append(e.Records, part.Data...)
	}
	return e, nil
}
