package topics

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	topicSize   = 10_000 // the number of messages that a topic retains
	topicMaxAge = 30 * 24 * time.Hour
)

// Open returns the name of a topic, escaped for use in a subject. The first call creates the stream, because most
// clusters do not use topics.
func (t *Topics) Open(ctx context.Context, name string) (part string, err error) {
	part, err = wire.Escape("the name of the topic", name)
	if err != nil {
		return "", outcome.Invalid(err)
	}
	if !t.opened.Load() {
		err = t.ensurer.Ensure(ctx, t.nc, t.create, streamConfig(t.cluster))
		t.opened.CompareAndSwap(false, err == nil)
	}
	return part, err
}

// Stream returns the stream configuration if this node uses topics, so that a missing stream is recreated with the
// others.
func (t *Topics) Stream() []jetstream.StreamConfig {
	if t == nil || !t.opened.Load() {
		return nil
	}
	return []jetstream.StreamConfig{streamConfig(t.cluster)}
}

// streamConfig returns the configuration of the stream that holds all topics. Each topic is a single subject, with the
// kind in a header, because the server links each republished message to its predecessor under the same subject.
func streamConfig(cluster string) jetstream.StreamConfig {
	return provision.Config(wire.Cluster(cluster), wire.Topics, jetstream.StreamConfig{
		AllowDirect: true, AllowAtomicPublish: true,
		MaxMsgsPerSubject: topicSize, MaxAge: topicMaxAge, // A full stream evicts its oldest messages.
	})
}

// logSubject returns the subject under which the messages of a topic are stored.
func logSubject(cluster, topic string) string {
	return wire.Cluster(cluster).Subject(wire.TopicLog, topic)
}

// feedSubject returns the subject on which the server republishes the messages of a topic.
func feedSubject(cluster, topic string) string {
	return wire.Cluster(cluster).Subject(wire.TopicFeed, topic)
}
