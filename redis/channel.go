package redis

import (
	"context"
	"log/slog"
	"reflect"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/risk"
)

const (
	subscribeTimeout = time.Second
	subscribeBackoff = 250 * time.Millisecond
)

// Publish registers a handler that publishes the body of each message of the given kind to a Redis Pub/Sub channel.
// Only clients that are subscribed at that moment receive it. If Redis is unavailable, the message becomes a dead
// letter without being retried. Call Publish before Join.
func Publish(n *cluster.Node, db *goredis.Client, kind, channel string, opts ...cluster.HandleOption) {
	n.HandleRaw(kind, func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		err := addAdvice(db.Publish(ctx, channel, m.Body.Data).Err())
		if ctx.Err() == nil { // Otherwise the node is shutting down, and the message is redelivered elsewhere.
			err = cluster.Permanent(err)
		}
		return cluster.Raw{}, err
	}, opts...)
}

// Subscribe forwards the payloads of a Redis Pub/Sub channel to the cluster. Payloads that are published during an
// outage of Redis, NATS or the subscribing node are lost. One elected node subscribes at a time. Call Subscribe on
// every node, before Join. The channel is a literal name, not a pattern.
//
// convert maps a payload to a target and a message. It returns a nil message to skip the payload. Messages for a
// [cluster.Key], a [cluster.Lane], a [cluster.Topic] or [cluster.Subscribers] are sent as durable messages, and all
// others with [cluster.AtMostOnce].
func Subscribe(n *cluster.Node, db *goredis.Client, channel string, convert func(payload string) (cluster.Target, cluster.Message)) {
	leadBridge(n, lockName("subscribe", channel), func(ctx context.Context) error {
		log := n.Config().Log
		sub := awaitSubscription(ctx, log, db, channel)
		if sub == nil {
			return nil
		}
		defer sub.Close()
		dropped := 0
		for payloads := sub.Channel(); ; {
			select {
			case p, ok := <-payloads:
				if !ok {
					return nil
				}
				to, m := convert(p.Payload)
				if m == nil {
					continue
				}
				// Logging at powers of two reports a lasting failure without flooding the log.
				if err := n.Send(ctx, to, m, forwardOptions(to)...); err != nil && ctx.Err() == nil {
					if dropped++; dropped&(dropped-1) == 0 {
						log.Warn("redis: cannot forward a Pub/Sub message; it is dropped",
							"channel", channel, "dropped", dropped, "err", err, risk.Attr())
					}
				} else {
					dropped = 0
				}
			case <-ctx.Done():
				return nil
			}
		}
	})
	registerSource(n, "subscribe", channel, db.Options().Addr,
		"redis: nodes subscribe to this channel name at different addresses, but only one node listens; "+
			"if these are different Redis servers, give their channels different names")
}

// awaitSubscription subscribes to a channel, retrying until Redis confirms. It returns nil if ctx is canceled first.
// go-redis would retry as well, but without reporting a wrong address or a missing permission.
func awaitSubscription(ctx context.Context, log *slog.Logger, db *goredis.Client, channel string) *goredis.PubSub {
	out := outageLog{log: log, operation: "redis: subscribe to " + channel}
	for {
		sub := db.Subscribe(ctx, channel)
		_, err := sub.ReceiveTimeout(ctx, subscribeTimeout)
		out.recordAttempt(ctx, err)
		if err == nil {
			return sub
		}
		_ = sub.Close()
		select {
		case <-time.After(subscribeBackoff):
		case <-ctx.Done():
			return nil
		}
	}
}

// forwardOptions returns the options for forwarding a payload. Messages for some targets are always stored, so
// AtMostOnce does not apply to them. Targets are opaque and can be told apart only by their type.
func forwardOptions(to cluster.Target) []cluster.SendOption {
	switch reflect.TypeOf(to) {
	case reflect.TypeOf(cluster.Key("")), reflect.TypeOf(cluster.Topic("")),
		reflect.TypeOf(cluster.Lane("")), reflect.TypeOf(cluster.Subscribers()):
		return nil
	}
	return []cluster.SendOption{cluster.AtMostOnce()}
}
