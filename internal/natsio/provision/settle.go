package provision

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Release f2933be1 has let the streams of listFixedStreams start small and grow. A starting node gives each of them the size
// that a new one would get, and removes the metadata by which the nodes of that release enlarge it.

const (
	// settleTimeout bounds the delay of a node's start.
	settleTimeout = 10 * time.Second
	// settleSpare is how many times its new size a stream must leave free. The plan leaves more, unless it could not measure.
	settleSpare = 4
)

// settleFixedStreams does not fail, because the streams work as they are. The next node that starts tries again.
func (a *provisioner) settleFixedStreams(ctx context.Context) {
	_, isStarting := a.existing[a.Cluster.Stream(wire.Later)]
	isAutomatic := func(c jetstream.StreamConfig) bool { return c.Metadata[wire.MetadataAutomaticSize] != "" }
	if a.NoProvision || !isStarting || !slices.ContainsFunc(slices.Collect(maps.Values(a.existing)), isAutomatic) {
		return
	}

	timeout := settleTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	unsettled := a.listUnsettled(ctx)
	if len(unsettled) == 0 {
		return
	}
	if err := a.settleSizes(ctx, unsettled); err != nil {
		a.Log.Warn("cannot enlarge a stream that has started small and no longer grows; the next node that starts tries again, "+
			"or set its size with `catga streams set`", "err", err)
	}
}

// listUnsettled returns the fixed streams that have an automatic size, if this node may change them. It includes those that
// the node has not asked for, because nodes use a stream that exists without provisioning it.
func (a *provisioner) listUnsettled(ctx context.Context) []*jetstream.StreamInfo {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()

	var names []string
	for _, s := range listFixedStreams() {
		name := a.Cluster.Stream(s)
		known, isKnown := a.existing[name]
		isSettled := isKnown && automaticTarget(known) == 0
		if !isSettled && access.Allows(ctx, a.nc, "$JS.API.STREAM.INFO."+name, "$JS.API.STREAM.UPDATE."+name) {
			names = append(names, name)
		}
	}

	found := make([]*jetstream.StreamInfo, len(names))
	_ = flight.ForEach(maxLookups, len(names), func(i int) error {
		found[i], _ = read.PeekInfo(ctx, a.js, names[i]) // Most clusters lack some of them.
		return nil
	})
	return slices.DeleteFunc(found, func(info *jetstream.StreamInfo) bool { return info == nil || automaticTarget(info.Config) == 0 })
}

// settleSizes plans existing streams as if they were new, and changes them.
func (a *provisioner) settleSizes(ctx context.Context, unsettled []*jetstream.StreamInfo) error {
	var wanted []jetstream.StreamConfig
	for _, info := range unsettled {
		c := info.Config
		c.MaxBytes = automaticTarget(c)
		wanted = append(wanted, c)
	}

	planner := *a
	planner.MaxBytes = 0 // It applies only to new streams.
	planner.Replicas = wanted[0].Replicas
	planner.capacity = read.Capacity(ctx, a.nc)
	planner.timeout = maxTimeout
	p, err := planner.planStreams(ctx, wanted)
	if err != nil {
		return err
	}

	var errs []error
	for i, info := range unsettled {
		errs = append(errs, a.settleSizeThatFits(ctx, info, min(p.sizes[info.Config.Name], wanted[i].MaxBytes)))
	}
	return errors.Join(errs...)
}

// settleSizeThatFits halves a size until NATS has the storage for it.
func (a *provisioner) settleSizeThatFits(ctx context.Context, info *jetstream.StreamInfo, size int64) error {
	err := a.settleSize(ctx, info, size)
	if errors.Is(err, ErrNoStorage) && isReplicated(info) {
		natsio.Sleep(ctx, usageReportDelay) // The deleted probe of the previous stream may still count as reserved.
	}
	for errors.Is(err, ErrNoStorage) && size > info.Config.MaxBytes {
		size /= 2
		err = a.settleSize(ctx, info, size)
	}
	return err
}

// settleSize gives a stream a permanent size. It never shrinks the stream.
func (a *provisioner) settleSize(ctx context.Context, info *jetstream.StreamInfo, size int64) error {
	isOurs := false
	settle := func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
		isOurs = automaticTarget(have.Config) > 0
		if !isOurs {
			return ErrUnchanged
		}

		want.MaxBytes = max(want.MaxBytes, size)
		delete(want.Metadata, wire.MetadataAutomaticSize)
		return nil
	}

	old := info.Config
	change := Change{Cluster: a.Cluster, Edit: settle}
	if size > old.MaxBytes {
		change.spare = settleSpare * size
	}
	settled, err := change.Apply(ctx, a.js, info)
	if err == nil && isOurs {
		a.Log.Info("a stream that has started small now has its final size",
			"stream", old.Name, "from", old.MaxBytes, "to", settled.Config.MaxBytes)
	}
	return err
}
