package provision

import (
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// A node that enlarges a stream writes back the whole configuration that it has read, so it undoes a change that lands in
// between. NATS has no conditional update, but the node gives up after stepTimeout. A change that is still there by then stays,
// because every later step starts from it. A revision in the metadata tells an undone change from one that somebody has built on.

// ApplyAndConfirm is like [Change.Apply]. If a node may be enlarging the stream, it waits until that step is over, and repeats
// the change if the step has undone it.
func (c Change) ApplyAndConfirm(ctx context.Context, js jetstream.JetStream, have *jetstream.StreamInfo) (*jetstream.StreamInfo, error) {
	var revision int64 // It stays 0 while no confirmation is needed.
	counted := c
	counted.Edit = func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
		if err := c.Edit(have, want); err != nil {
			return err
		}

		if mayBeEnlarged(c.Cluster, have) {
			revision = revisionOf(have.Config) + 1
			want.Metadata[wire.MetadataRevision] = strconv.FormatInt(revision, 10)
		}
		return nil
	}

	for {
		changed, err := counted.Apply(ctx, js, have)
		if err != nil || revision == 0 {
			return changed, err
		}

		have, err = describeAfterSteps(ctx, js, have.Config.Name)
		if err != nil {
			return nil, fmt.Errorf("the change was made, but a node that enlarges the stream may undo it: "+
				"repeat it, and allow %v for its confirmation: %w", stepTimeout, err)
		}
		if revisionOf(have.Config) >= revision {
			return changed, nil
		}
		revision = 0
	}
}

// describeAfterSteps reads a stream when the steps that are in flight now have ended.
func describeAfterSteps(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	if !natsio.Sleep(ctx, stepTimeout) {
		return nil, context.Cause(ctx)
	}
	return Describe(ctx, js, stream)
}

// mayBeEnlarged reports whether a node may be taking a step of growth, or may be calling [Raise] for a full stream.
func mayBeEnlarged(cluster wire.Cluster, info *jetstream.StreamInfo) bool {
	c := info.Config
	named, _ := cluster.LookupStream(c.Name)
	hasHeadroom := named.Store != "" || c.Name == cluster.Stream(wire.Jobs) || c.Name == cluster.Stream(wire.Events)
	isFilling := c.MaxBytes > 0 && int64(info.State.Bytes) > level(c, dueParts)
	isRaised := NominalLimit(c.MaxBytes, c.Metadata) < c.MaxBytes
	awaitsRaise := hasHeadroom && isFilling && !isRaised

	return automaticTarget(c) > 0 || awaitsRaise // The nodes of f2933be1 also enlarge the streams that now keep their size.
}

// revisionOf returns the number of confirmed changes of a stream.
func revisionOf(c jetstream.StreamConfig) int64 {
	revision, _ := strconv.ParseInt(c.Metadata[wire.MetadataRevision], 10, 64)
	return revision
}
