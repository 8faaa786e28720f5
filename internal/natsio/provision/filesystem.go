package provision

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// A NATS server stores each stream and each consumer in a directory of the same name, but tells clients nothing about its
// operating system or its file system. The functions in this file find out by creating short-lived consumers. A probe that
// is inconclusive reports an ordinary Unix file system, so that it never keeps a node from starting there.

const (
	probeTimeout = 5 * time.Second
	probeTTL     = time.Minute // The server deletes the consumers of a client that dies during a probe.
)

// rejectsWindowsNames reports whether the server that stores a stream cannot create files whose names are illegal on
// Windows. id must be a valid node ID that no other client uses at the same time.
func rejectsWindowsNames(ctx context.Context, js jetstream.JetStream, stream, id string) bool {
	p, done := startProbe(ctx, js, stream)
	defer done()
	portable, _, unportable := wire.ProbeConsumers(id)
	// The error code differs between a single server and a cluster, but the text does not.
	_, err := p.create(unportable, 0)
	if err == nil || !strings.Contains(err.Error(), "error creating store") {
		return false
	}
	// A full or read-only disk rejects every name.
	_, err = p.create(portable, 0)
	return err == nil
}

// ignoresCase reports whether the server that stores a stream maps names that differ only in letter case to one directory.
// If it does, the second of two such consumers loads the position of the first instead of starting at its own. Replicated
// consumers write their position asynchronously, so the probe can miss the problem there.
func ignoresCase(ctx context.Context, js jetstream.JetStream, stream, id string) bool {
	const farAhead = 1 << 62
	p, done := startProbe(ctx, js, stream)
	defer done()
	lower, upper, _ := wire.ProbeConsumers(id)
	if _, err := p.create(lower, farAhead+1); err != nil {
		return false
	}
	second, err := p.create(upper, 0)
	return err == nil && second.Delivered.Stream == farAhead
}

// probe creates consumers and remembers them for deletion.
type probe struct {
	ctx     context.Context
	js      jetstream.JetStream
	stream  string
	created []string
}

// startProbe returns a probe, and a function that deletes its consumers.
func startProbe(ctx context.Context, js jetstream.JetStream, stream string) (p *probe, done func()) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	p = &probe{ctx: ctx, js: js, stream: stream}
	return p, func() {
		defer cancel()
		for _, name := range p.created {
			_ = js.DeleteConsumer(ctx, stream, name) // Otherwise it expires after probeTTL.
		}
	}
}

// create creates a consumer that starts at the sequence start, or at the end of the stream if start is 0.
func (p *probe) create(name string, start uint64) (*jetstream.ConsumerInfo, error) {
	cfg := jetstream.ConsumerConfig{Durable: name, DeliverPolicy: jetstream.DeliverNewPolicy, InactiveThreshold: probeTTL}
	if start > 0 {
		cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, start
	}
	c, err := p.js.CreateOrUpdateConsumer(p.ctx, p.stream, cfg)
	if err != nil {
		return nil, err
	}
	p.created = append(p.created, name)
	return c.CachedInfo(), nil
}

// checkConsumerCase returns an error if one of the wanted consumers of a stream would share its directory with another
// wanted or existing one, because the server's file system ignores letter case. The server would accept both and mix up
// their acknowledgments. id is as in [rejectsWindowsNames].
//
// Existing consumers are considered only if the connection's user may list their names.
func checkConsumerCase(ctx context.Context, js jetstream.JetStream, stream, id string, wanted ...string) error {
	existing, _ := ConsumerNames(ctx, js.Conn(), stream)
	name, twin, found := findCaseTwins(wanted, slices.Concat(existing, wanted))
	if !found || !ignoresCase(ctx, js, stream, id) {
		return nil
	}
	return fmt.Errorf("the consumers %s and %s of stream %s differ only in letter case, which the NATS server's file system "+
		"ignores: rename the kind or the node, or delete an unused consumer with `nats consumer rm %s %s`",
		name, twin, stream, stream, twin)
}

// checkStreamCase is like [checkConsumerCase] for streams that are about to be created.
func checkStreamCase(ctx context.Context, js jetstream.JetStream, missing []jetstream.StreamConfig) error {
	var wanted []string
	for _, c := range missing {
		wanted = append(wanted, c.Name)
	}
	existing, _ := listNames(ctx, js.Conn(), "$JS.API.STREAM.NAMES")
	name, twin, found := findCaseTwins(wanted, existing)
	if !found || !ignoresCase(ctx, js, twin, rand.Text()) {
		return nil
	}
	return fmt.Errorf("cannot create stream %s: it differs from the existing stream %s only in letter case, which the NATS "+
		"server's file system ignores: use the same spelling, or another name for the cluster or the store", name, twin)
}

// findCaseTwins returns a wanted name and another name that differ only in letter case.
func findCaseTwins(wanted, others []string) (name, twin string, found bool) {
	for _, name := range wanted {
		for _, other := range others {
			if name != other && strings.EqualFold(name, other) {
				return name, other, true
			}
		}
	}
	return "", "", false
}

// ConsumerNames returns the names of a stream's consumers, or none if the user may not list them. Some may be missing.
func ConsumerNames(ctx context.Context, nc *nats.Conn, stream string) ([]string, error) {
	return listNames(ctx, nc, "$JS.API.CONSUMER.NAMES."+stream)
}

// listNames returns the names of streams or consumers from a JetStream API subject, as far as they are available. The
// permissions that Catga generates omit most of these subjects, so it asks only if the server confirms that the user may.
func listNames(ctx context.Context, nc *nats.Conn, subject string) (names []string, err error) {
	if !access.MayPublish(ctx, nc, subject) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	for {
		var page struct {
			Streams, Consumers []string
			Total              int
		}
		if err := natsio.RequestAPI(ctx, nc, subject, fmt.Appendf(nil, `{"offset": %d}`, len(names)), &page); err != nil {
			return names, access.ExplainTimeout(nc, err, subject)
		}
		more := slices.Concat(page.Streams, page.Consumers)
		if names = append(names, more...); len(more) == 0 || len(names) >= page.Total {
			return names, nil
		}
	}
}
