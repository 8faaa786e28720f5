package topics

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// List returns the number of retained messages of each topic that has any, by name. It does not create the stream.
func List(ctx context.Context, nc *nats.Conn, cluster string) (map[string]int, error) {
	return countMatching(ctx, nc, cluster, ">")
}

// Count returns the number of messages that a topic retains. It does not create the stream.
func Count(ctx context.Context, nc *nats.Conn, cluster, name string) (int, error) {
	part, err := wire.Escape("the name of the topic", name)
	if err != nil {
		return 0, outcome.Invalid(err)
	}
	counts, err := countMatching(ctx, nc, cluster, part)
	return counts[name], err
}

func countMatching(ctx context.Context, nc *nats.Conn, cluster, filter string) (map[string]int, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	var info *jetstream.StreamInfo
	err = natsio.Retry(ctx, js.Conn(), func(ctx context.Context) (err error) {
		info, err = read.Info(ctx, js, wire.Cluster(cluster).Stream(wire.Topics), logSubject(cluster, filter))
		return err
	}, natsio.LargeReply())
	if errors.Is(err, jetstream.ErrStreamNotFound) { // The first use of a topic creates it.
		return map[string]int{}, nil
	}
	if err != nil {
		return nil, err
	}
	counts, prefix := make(map[string]int, len(info.State.Subjects)), logSubject(cluster, "")
	for subject, n := range info.State.Subjects {
		counts[wire.Unescape(subject[len(prefix):])] = int(n)
	}
	return counts, nil
}
