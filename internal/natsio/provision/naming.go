package provision

import (
	"context"
	"fmt"
	"maps"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/wire"
)

// ChooseNaming returns the scheme for the names of a cluster's consumers. A node calls it before it creates the consumers
// for the given kinds. work is the current info of the stream [wire.Work].
//
// A recorded scheme wins, and a cluster that already has consumers keeps the classic names. Otherwise the server's file
// system decides, so nodes that start concurrently agree whatever their own operating system is. Only
// [wire.PortableNaming] is recorded, which needs permission to provision streams; the error wraps [natsio.ErrDiffers] without it.
//
// Classic names cannot tell letter case apart on a file system that ignores it, as that of macOS does by default.
// ChooseNaming returns an error if the node or one of its kinds would collide with another one there.
//
// The probe for the file system is a temporary consumer of MAIL whose name starts with "probe+" and contains ":?".
func ChooseNaming(
	ctx context.Context, js jetstream.JetStream, o Options, c wire.Cluster, work *jetstream.StreamInfo, node string, kinds []string,
) (wire.Naming, error) {
	naming, err := wire.ParseNaming(work.Config.Metadata)
	if err != nil || naming != wire.ClassicNaming || work.Config.Storage == jetstream.MemoryStorage {
		return naming, err
	}
	// The probe uses another stream, so that no other node mistakes its consumers for those of an existing cluster.
	if work.State.Consumers == 0 && rejectsWindowsNames(ctx, js, c.Stream(wire.Mail), node) {
		return wire.PortableNaming, recordNaming(ctx, js, o, work, wire.PortableNaming)
	}
	var consumers []string
	for _, kind := range kinds {
		consumers = append(consumers, naming.WorkConsumer(kind))
	}
	return naming, flight.All(
		func() error { return checkConsumerCase(ctx, js, c.Stream(wire.Work), node, consumers...) },
		func() error { return checkConsumerCase(ctx, js, c.Stream(wire.Mail), node, naming.NodeConsumer(node)) },
		// An offline node may have only one of its two consumers.
		func() error {
			return checkConsumerCase(ctx, js, c.Stream(wire.Fanout), node, naming.NodeConsumer(node))
		},
	)
}

// recordNaming adds a scheme to the metadata of a stream.
func recordNaming(ctx context.Context, js jetstream.JetStream, o Options, work *jetstream.StreamInfo, naming wire.Naming) error {
	name := work.Config.Name
	if o.NoProvision {
		return fmt.Errorf("%w: %s: the NATS server's file system needs other consumer names: unset Config.NoProvision, or "+
			"fix it with: nats stream edit %s --metadata=%s=%s --force", natsio.ErrDiffers, name, name, wire.NamingKey, naming)
	}

	record := func(_ *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
		maps.Copy(want.Metadata, naming.Metadata())
		return nil
	}
	if _, err := (Change{Cluster: o.Cluster, Edit: record}).Apply(ctx, js, work); err != nil {
		return fmt.Errorf("record the scheme for consumer names in stream %s: %w", name, err)
	}
	return nil
}
