package topics

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const topicSize = 10_000 // messages

// Open returns the name of a topic as a part of subjects. The first one creates the stream, because most clusters have no
// topics.
func (t *Topics) Open(ctx context.Context, name string) (part string, err error) {
	part, err = wire.Escape("the name of the topic", name)
	if err == nil && !t.opened.Load() {
		err = streams.Ensure(ctx, t.nc, t.create, stream(t.cluster))
		t.opened.Store(err == nil)
	}
	return part, err
}

// Stream returns the stream if this node uses topics. Code that creates missing streams creates it, too.
func (t *Topics) Stream() []jetstream.StreamConfig {
	if t == nil || !t.opened.Load() {
		return nil
	}
	return []jetstream.StreamConfig{stream(t.cluster)}
}

// stream returns the stream of all topics. The messages of a topic have one subject, and their kind is in a header: the
// server tells with each message which one it has stored before under the same subject.
func stream(cluster string) jetstream.StreamConfig {
	return wire.Cluster(cluster).StreamConfig(wire.Topics, jetstream.StreamConfig{
		AllowDirect: true, AllowAtomicPublish: true,
		MaxMsgsPerSubject: topicSize, MaxAge: 30 * 24 * time.Hour, // the oldest messages make room
	})
}

// subject returns where the messages of a topic are stored.
func subject(cluster, topic string) string {
	return wire.Cluster(cluster).Subject(wire.TopicLog, topic)
}

// republished returns where the server republishes them.
func republished(cluster, topic string) string {
	return wire.Cluster(cluster).Subject(wire.TopicFeed, topic)
}
