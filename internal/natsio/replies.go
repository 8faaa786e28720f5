package natsio

import (
	"context"

	"github.com/nats-io/nats.go"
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
