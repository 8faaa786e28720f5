package natsconn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// replyTimeout is how long to wait for the reply that proves a subscription works.
const replyTimeout = time.Second

// CheckSubscriptionCapacity returns nats.ErrMaxSubscriptionsExceeded if the server would refuse n more subscriptions on
// nc. The server reports that limit only as an asynchronous error, which names no subscription and stays in LastError
// until the next one. CheckSubscriptionCapacity therefore creates the subscriptions and, if it sees that error, tests
// whether the last one works. It returns nil if the connection is lost.
func CheckSubscriptionCapacity(ctx context.Context, nc *nats.Conn, n int) error {
	ctx, cancel := context.WithTimeout(ctx, defaultConnectTimeout)
	defer cancel()
	inbox, received := nc.NewInbox(), make(chan *nats.Msg, 64)
	for i := range n {
		subject := inbox + ".more"
		if i == n-1 {
			subject = inbox
		}
		sub, err := nc.ChanSubscribe(subject, received)
		if err != nil {
			return nil // The connection is closed.
		}
		defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.
	}
	lost := errors.Join(nc.PublishRequest("$SYS.REQ.USER.INFO", inbox, nil), nc.FlushWithContext(ctx))
	if lost != nil || !errors.Is(nc.LastError(), nats.ErrMaxSubscriptionsExceeded) {
		return nil
	}
	select {
	case <-received:
		return nil
	case <-ctx.Done():
		return nil
	case <-time.After(replyTimeout):
		return fmt.Errorf("%w: the node needs %d more: raise max_subscriptions of the server, the account or the user", nats.ErrMaxSubscriptionsExceeded, n)
	}
}
