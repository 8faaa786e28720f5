package msgstore

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

const (
	mailboxSize = 10_000 // messages per node and kind

	fanoutMaxAge = 24 * time.Hour
	deadMaxAge   = 30 * 24 * time.Hour
)

// Stream returns the server-side name of a stream such as [Work].
func (s *Store) Stream(name string) string { return s.names.Stream(wire.Stream(name)) }

// streamConfigs returns the required configuration of each stream. The streams use limits retention, so an ack removes
// nothing. Package queue purges acknowledged messages, and broadcast.go purges FANOUT. Interest retention would not do
// for FANOUT: when a server fails, it removes broadcasts that some nodes have not received. Mailboxes have their own
// stream, so that the messages for a dead node cannot block other work.
func (s *Store) streamConfigs(ctx context.Context) []jetstream.StreamConfig {
	configs := []jetstream.StreamConfig{
		provision.Config(s.names, wire.Work, jetstream.StreamConfig{
			Discard: jetstream.DiscardNew, AllowAtomicPublish: true, Metadata: s.Naming.Metadata(),
		}),
		provision.Config(s.names, wire.Mail, jetstream.StreamConfig{
			Discard: jetstream.DiscardNew, AllowAtomicPublish: true,
			DiscardNewPerSubject: true, MaxMsgsPerSubject: mailboxSize,
		}),
		provision.Config(s.names, wire.Fanout, jetstream.StreamConfig{Discard: jetstream.DiscardNew, MaxAge: fanoutMaxAge}),
		// Schedules require DiscardOld.
		provision.Config(s.names, wire.Later, jetstream.StreamConfig{
			AllowMsgSchedules: true, AllowMsgTTL: true, MaxBytes: provision.LaterBytes,
		}),
		provision.Config(s.names, wire.Keys, jetstream.StreamConfig{
			Discard: jetstream.DiscardNew, AllowAtomicPublish: true, AllowRollup: true,
		}),
		provision.Config(s.names, wire.Dead, jetstream.StreamConfig{Discard: jetstream.DiscardNew, MaxAge: deadMaxAge}),
	}
	for i := range configs {
		c := &configs[i]
		if s.Streams.MaxBytes > 0 && c.MaxBytes > 0 {
			c.MaxBytes = min(c.MaxBytes, s.Streams.MaxBytes)
		}
		c.AllowDirect = true
	}
	if s.usesEvents.Load() {
		configs = append(configs, s.eventsConfig(ctx))
	}
	return append(append(configs, s.laneStreams()...), s.Topics.Stream()...)
}

// Provision creates missing streams and validates the existing ones.
func (s *Store) Provision(ctx context.Context) error {
	return provision.Ensure(ctx, s.NC, s.Streams, s.streamConfigs(ctx)...)
}

// Purge removes the messages on subject with a sequence below seq, or all of them if seq is 0. It returns the number of
// messages removed.
func (s *Store) Purge(ctx context.Context, stream, subject string, seq uint64) (int, error) {
	return write.Purge(ctx, s.NC, s.Stream(stream), subject, seq)
}
