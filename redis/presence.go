package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// A key can vanish while its server runs, through FLUSHDB or eviction, and a new process would then start a second
// cluster. So each server also subscribes to a Pub/Sub channel named after its key. A subscription is not data and
// survives both, which tells a new process to wait for the key to be renewed.

// presenceGrace limits that wait, because Redis keeps the subscription of a crashed host for minutes. Together with
// memoryTTL, it is less than defaultStartTimeout.
const presenceGrace = 8 * time.Second

var errKeyVanished = errors.New("the key of a running NATS server has vanished from Redis; waiting for its renewal")

// presenceChannel returns the channel for a server key. Channels are shared by all databases of a Redis.
func (r *registry) presenceChannel(key string) string {
	return fmt.Sprintf("%s@%d", key, r.db.Options().DB)
}

// subscribePresence subscribes to the presence channel of a key. A server can run without the subscription, so a
// failure is only logged.
func (r *registry) subscribePresence(ctx context.Context, key string) *goredis.PubSub {
	ctx, cancel := context.WithTimeout(ctx, renewInterval)
	defer cancel()
	channel := r.presenceChannel(key)
	sub := r.db.Subscribe(ctx, channel)
	if _, err := sub.Receive(ctx); errorCode(err) != "" && r.cfg.Log != nil {
		r.cfg.Log.Warn("redis: cannot subscribe; after FLUSHDB or an eviction, a new process may start a second cluster",
			"channel", channel, "err", addAdvice(err))
	}
	return sub
}

// renewPresence exercises the subscription's connection, which makes go-redis resubscribe if it was lost.
func renewPresence(ctx context.Context, sub *goredis.PubSub) {
	if sub.Ping(ctx) == nil {
		_, _ = sub.Receive(ctx)
	}
}

// checkPresence returns errKeyVanished if the server of a missing key is still subscribed, for up to presenceGrace.
func (r *registry) checkPresence(ctx context.Context, entries []entry) error {
	var channels []string
	for i, e := range entries {
		if e == (entry{}) {
			channels = append(channels, r.presenceChannel(r.keys[i]))
		}
	}
	subscribers, err := r.db.PubSubNumSub(ctx, channels...).Result()
	if err != nil && errorCode(err) == "" { // An error reply means that this user may not use Pub/Sub.
		return err
	}
	if !slices.ContainsFunc(channels, func(c string) bool { return subscribers[c] > 0 }) {
		return nil
	}
	if r.vanishedSince.IsZero() {
		r.vanishedSince = time.Now()
	}
	if time.Since(r.vanishedSince) > presenceGrace {
		return nil
	}
	return errKeyVanished
}
