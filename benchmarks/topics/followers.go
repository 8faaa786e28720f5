package topics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	topic      = "room"
	rawStream  = "PLAIN"
	rawSubject = "plain.room"
)

// order is a command for a follower process. The first one sets URL and Followers, and each later one starts a round.
type order struct {
	URL       string
	Followers int
	Side      string
	Messages  int
}

// answer is a reply of a follower process. It is empty once all followers have started, and has their latencies after
// the last message.
type answer struct {
	Lags []float64 // in ms
	Err  string
}

var roleFollowers = bench.AddRole("topics-followers", runFollowers)

func runFollowers(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var is order
	if err := in.Decode(&is); err != nil {
		return err
	}
	nc, err := cluster.Dial(ctx, is.URL)
	if err != nil {
		return err
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: "bench"})
	if err != nil {
		return err
	}
	defer node.Close()
	if err := node.Observe(ctx); err != nil {
		return err
	}
	follow := map[string]func(context.Context, int, chan<- time.Duration) error{
		ours: func(ctx context.Context, n int, lags chan<- time.Duration) error {
			return followOurs(ctx, node, n, lags)
		},
		raw: func(ctx context.Context, n int, lags chan<- time.Duration) error { return followRaw(ctx, nc, n, lags) },
	}
	for {
		var o order
		if err := in.Decode(&o); err != nil {
			return err
		}
		if err := measure(ctx, is.Followers, o.Messages, follow[o.Side], out); err != nil {
			if err := out.Encode(answer{Err: err.Error()}); err != nil {
				return err
			}
		}
	}
}

// lagOf returns the time since m was sent.
func lagOf(m said) time.Duration { return time.Duration(time.Now().UnixNano() - m.Sent) }

// measure starts n followers. It replies once each has received its first message, and again with the latencies of the
// remaining messages.
func measure(ctx context.Context, n, messages int, follow func(context.Context, int, chan<- time.Duration) error, out *json.Encoder) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lags := make(chan time.Duration, n*(messages+1))
	failed := make(chan error, 1)
	go func() { failed <- follow(ctx, n, lags) }()
	all := make([]float64, 0, n*(messages+1))
	for len(all) < n*(messages+1) {
		select {
		case l := <-lags:
			all = append(all, float64(l)/float64(time.Millisecond))
		case err := <-failed:
			return fmt.Errorf("%d of %d messages: %w", len(all), n*(messages+1), err)
		}
		if len(all) == n {
			if err := out.Encode(answer{}); err != nil {
				return err
			}
		}
	}
	cancel()
	if err := <-failed; !errors.Is(err, context.Canceled) {
		return err
	}
	return out.Encode(answer{Lags: all[n:]})
}

func followOurs(ctx context.Context, node *cluster.Node, n int, lags chan<- time.Duration) error {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			for m, err := range cluster.Follow[said](ctx, node, topic, cluster.Last(1)) {
				if err == nil {
					lags <- lagOf(m.Body)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// followRaw is what a service would write without topics: one subscription, a lookup of the history, and a channel per
// user.
func followRaw(ctx context.Context, nc *nats.Conn, n int, lags chan<- time.Duration) error {
	live := make(chan *nats.Msg, 1000)
	sub, err := nc.ChanSubscribe(rawSubject, live)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.
	old, err := last(ctx, nc)
	if err != nil {
		return err
	}
	users := make([]chan []byte, n)
	var all sync.WaitGroup
	defer all.Wait()
	for i := range users {
		users[i] = make(chan []byte, 1000)
		defer close(users[i])
		all.Go(func() {
			for data := range users[i] {
				var m said
				if json.Unmarshal(data, &m) == nil {
					lags <- lagOf(m)
				}
			}
		})
	}
	newest := int64(0)
	tell := func(data []byte) {
		var m said
		if json.Unmarshal(data, &m) != nil || m.Sent <= newest { // The subscription overlaps the history.
			return
		}
		newest = m.Sent
		for _, u := range users {
			u <- data
		}
	}
	tell(old)
	for {
		select {
		case m := <-live:
			tell(m.Data)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// last returns the last message of the stream.
func last(ctx context.Context, nc *nats.Conn) ([]byte, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	stream, err := js.Stream(ctx, rawStream)
	if err != nil {
		return nil, err
	}
	m, err := stream.GetLastMsgForSubject(ctx, rawSubject)
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}
