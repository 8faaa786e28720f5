package natsio

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// CollectReplies sends a request that several servers may answer, and passes each reply to more until it returns false or ctx
// is done.
func CollectReplies(ctx context.Context, nc *nats.Conn, request *nats.Msg, more func(*nats.Msg) bool) error {
	replies := make(chan *nats.Msg, 64)
	sub, err := nc.ChanSubscribe(nc.NewInbox(), replies)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.
	request.Reply = sub.Subject
	if err := nc.PublishMsg(request); err != nil {
		return err
	}
	for {
		select {
		case m := <-replies:
			if !more(m) {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// RequestAPI makes one request to the JetStream API, and returns the error in the reply, if any. Otherwise it decodes the
// reply into result, unless that is nil.
func RequestAPI(ctx context.Context, nc *nats.Conn, subject string, request []byte, result any) error {
	reply, err := nc.RequestWithContext(ctx, subject, request)
	if err != nil {
		return err
	}
	var status struct{ Error *jetstream.APIError }
	switch err := json.Unmarshal(reply.Data, &status); {
	case status.Error != nil:
		return status.Error
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(reply.Data, result)
}
