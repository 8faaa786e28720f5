package provision

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// cautiousGuessDivisor turns the refused default size into a guess of the free storage that most small servers still have.
const cautiousGuessDivisor = 4

// createStreams creates the missing streams with their planned sizes.
func (a *provisioner) createStreams(ctx context.Context, missing []jetstream.StreamConfig) error {
	p, err := a.planStreams(ctx, missing)
	for err == nil && len(missing) > 0 {
		c := a.configureStream(missing[0], p)
		isChosen := a.chosenSize(c) > 0
		if !isChosen {
			a.logCappedSize(ctx, missing[0], c.MaxBytes) // A request that times out can still create the stream.
		}

		err = a.createStream(ctx, c)
		switch {
		case err == nil:
			if !isChosen {
				a.created = append(a.created, p.findClaim(c.Name))
				a.warnIfSmall(c, p)
			}
			missing = missing[1:]
		case natsio.Code(err) == codeReplicasNotSupported && a.defaultReplicas && a.Replicas > 1:
			a.Replicas = 1 // JetStream is a single server behind a leaf node, or has one.
			p, err = a.planStreams(ctx, missing)
		case cannotReserve(err) && !isChosen && c.MaxBytes > minStreamBytes:
			p, err = a.planAfterRefusal(ctx, missing, c.MaxBytes)
		}
	}
	if err == nil {
		return nil
	}

	failed := missing[0]
	failed.Replicas = a.Replicas
	return explainStreamError(err, failed)
}

// configureStream returns the configuration with which a missing stream is created.
func (a *provisioner) configureStream(c jetstream.StreamConfig, p plan) jetstream.StreamConfig {
	a.setReplicas(&c)
	c.Storage = p.storage
	c.MaxBytes = 0
	a.Configure(&c)

	metadata := map[string]string{}
	maps.Copy(metadata, c.Metadata)
	c.Metadata = metadata
	if c.MaxBytes == 0 {
		a.setPlannedSize(&c, p)
	}

	// A stream that is deleted and recreated must never reuse a sequence, or late acks for old messages would count for
	// new ones.
	c.FirstSeq = cmp.Or(c.FirstSeq, uint64(time.Now().UnixMicro()))
	return c
}

// setPlannedSize gives a stream its size from the plan. It modifies the metadata.
func (a *provisioner) setPlannedSize(c *jetstream.StreamConfig, p plan) {
	c.MaxBytes = p.sizes[c.Name]
	if _, isOurs := a.Cluster.LookupStream(c.Name); !isOurs {
		return
	}

	if !keepsFirstSize(c.Name) {
		setAutomaticSize(c, c.MaxBytes, p.findClaim(c.Name).want)
	}
	if p.guess > 0 {
		c.Metadata[wire.MetadataBudget] = strconv.FormatInt(p.guess, 10)
	}
}

func (a *provisioner) createStream(ctx context.Context, c jetstream.StreamConfig) error {
	return a.sendRequest(ctx, "$JS.API.STREAM.CREATE."+c.Name, func(ctx context.Context) error {
		s, err := a.js.CreateStream(ctx, c)
		if err != nil {
			return err
		}

		a.existing[c.Name] = c
		watchGrowth(a.nc, s.CachedInfo(), 0)
		a.warnIfWindowIsShort(s.CachedInfo().Config)
		return natsio.CheckVersion(s.CachedInfo().Config.Metadata[versionKey])
	})
}

// planAfterRefusal returns a new plan after NATS has refused the size of the first missing stream. Usually, somebody else has
// taken storage since it was measured.
//
// If the storage cannot be measured, all that is known is that the servers have less than the refused size besides the
// streams that this call has just created. Those are planned again, or nothing might be left for the others.
func (a *provisioner) planAfterRefusal(ctx context.Context, missing []jetstream.StreamConfig, refused int64) (plan, error) {
	name := missing[0].Name
	p, err := a.planStreams(ctx, missing)
	if err != nil || p.sizes[name] < refused {
		return p, err
	}

	var reclaimed int64
	for _, c := range a.created {
		reclaimed += a.existing[c.name].MaxBytes
	}

	free := max(reclaimed, refused-1)
	_, layout, isInLayout := wire.ParseStream(name)
	if isInLayout && !layout.OnDemand && reclaimed == 0 && p.supply.free > free {
		// Nothing is certain yet, and these streams cannot shrink later. Too high a guess would leave nothing for features.
		free /= cautiousGuessDivisor
	}

	p.guess = free
	p.supply.free = free
	p.claims = slices.Concat(a.created, p.claims)
	p.sizes = planSizes(p.claims, p.supply)
	p.sizes[name] = min(p.sizes[name], max(refused/2, minStreamBytes))
	return p, a.shrinkCreated(ctx, p)
}

// shrinkCreated reduces the streams that this call has created to their sizes in a new plan.
func (a *provisioner) shrinkCreated(ctx context.Context, p plan) error {
	hasShrunk := false
	shrink := func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error {
		size := p.sizes[want.Name]
		if want.MaxBytes <= size || neededBytes(have) > size { // Other nodes may be using it already.
			return ErrUnchanged
		}

		a.setPlannedSize(want, p)
		hasShrunk = true
		return nil
	}

	for _, c := range a.created {
		have, err := Describe(ctx, a.js, c.name)
		if err != nil {
			return err
		}

		info, err := Change{Cluster: a.Cluster, Edit: shrink, Force: true}.Apply(ctx, a.js, have)
		if err != nil {
			return err
		}
		a.existing[c.name] = info.Config
		watchGrowth(a.nc, info, 0)
	}

	if hasShrunk && !read.IsSingleServer(a.nc) { // Otherwise the leader would refuse ever smaller sizes.
		natsio.Sleep(ctx, usageReportDelay)
	}
	return nil
}

// warnIfSmall warns if a new stream is small, and would be so even with the share of one that cannot grow.
func (a *provisioner) warnIfSmall(c jetstream.StreamConfig, p plan) {
	fixed := p.findClaim(c.Name)
	fixed.canGrow = false
	share := startSize(fixed, len(p.claims), p.supply.free, p.supply.kept())

	if max(c.MaxBytes, share) < min(fixed.want, smallBytes) {
		a.Log.Warn("NATS has little free storage, so a new stream is small and will fill up soon: "+
			"raise the limits of the server or account, then resize it with `catga streams set`",
			"stream", c.Name, "bytes", c.MaxBytes)
	}
}

// logCappedSize reports if it is fitServers that has lowered the size of a new stream. Most machines cause that, so only a
// small result is a warning. The stream does not grow by itself, because a server that is down may still be as small.
func (a *provisioner) logCappedSize(ctx context.Context, c jetstream.StreamConfig, size int64) {
	isCapped := size == a.wantedSize(c) && size < a.usualSize(c)
	if !isCapped || a.lastCapped == c.Name {
		return
	}

	a.lastCapped = c.Name
	level := slog.LevelInfo
	if size < smallBytes {
		level = slog.LevelWarn
	}
	a.Log.Log(ctx, level, "the memory or disk of the smallest server caps the size of a new stream; "+
		"on a larger machine, raise it with `catga streams set`",
		"stream", c.Name, "bytes", size, "server_memory", a.capacity.Memory, "server_disk", a.capacity.Disk)
}
