package provision

import (
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// Config returns cfg with the name, the subjects and the republish rule that [wire.Layout] defines for a stream.
func Config(c wire.Cluster, s wire.Stream, cfg jetstream.StreamConfig) jetstream.StreamConfig {
	cfg.Name, cfg.Subjects = c.Stream(s), c.StoredSubjects(s)
	if destination, headersOnly := c.RepublishSubject(s); destination != "" {
		cfg.RePublish = &jetstream.RePublish{Source: cfg.Subjects[0], Destination: destination, HeadersOnly: headersOnly}
	}
	return cfg
}
