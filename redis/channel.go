package redis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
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

// Subscribe forwards the payloads of a Redis Pub/Sub channel to the cluster with at-most-once delivery: payloads that
// are published during an outage of Redis, NATS or the subscribing node are lost. One elected node subscribes at a
// time. Call Subscribe on every node, before Join.
//
// convert maps a payload to a target and a message. It returns a nil message to skip the payload.
func Subscribe(n *cluster.Node, db *goredis.Client, channel string, convert func(payload string) (cluster.Target, cluster.Message)) {
	cluster.Lead(n, lockName("subscribe", channel), func(ctx context.Context, _ cluster.Term) error {
		out := outageLog{log: n.Config().Log, operation: "redis: subscribe to " + channel}
		sub := db.Subscribe(ctx, channel)
		defer sub.Close()
		for payloads := sub.Channel(); ; {
			select {
			case p, ok := <-payloads:
				if !ok {
					return nil
				}
				if to, m := convert(p.Payload); m != nil {
					out.recordAttempt(ctx, n.Send(ctx, to, m, cluster.AtMostOnce()))
				}
			case <-ctx.Done():
				return nil
			}
		}
	})
}
