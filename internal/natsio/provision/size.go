package provision

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	defaultBytes   = 1 << 30
	smallBytes     = 64 << 20 // Many clusters fill this in less than a minute.
	minStreamBytes = 1 << 20
	maxStreamBytes = 1 << 52   // The sum of many such sizes does not overflow.
	memoryBytes    = 128 << 20 // The default size of an in-memory stream.
)

// The default sizes of the streams that need less than defaultBytes.
const (
	MembersBytes    = 64 << 20
	HeartbeatsBytes = 16 << 20
	LocksBytes      = 16 << 20
	LaterBytes      = 256 << 20 // Half of it is headroom for the messages that become due.
)

const (
	// All streams of the layout and three state stores fit, because those of the registry are small.
	streamsPerDisk = 16
	// nats-server keeps every subject in memory, which takes up to as many bytes as a small message on disk.
	indexedStreamsPerMemory = 4
)

// fitServers lowers the default size of a stream to what the smallest embedded server can hold. A cluster accounts for its
// reservations seconds late, so it would accept streams that its disks cannot hold.
func fitServers(want int64, s wire.NamedStream, c read.ServerCapacity) int64 {
	limits := []int64{c.Disk / streamsPerDisk}
	switch is := func(other wire.Stream) bool { return s.Short == other.ShortName() }; {
	case s.Store != "", is(wire.Jobs), is(wire.Later), is(wire.Waits): // They have a subject for each message.
		limits = append(limits, c.Memory/indexedStreamsPerMemory)
	case is(wire.Keys), is(wire.Lanes): // Deduplication and dispatching take most of the size of a small message.
		limits = append(limits, c.Memory/2)
	}
	for _, limit := range limits {
		if limit > 0 {
			want = min(want, max(limit&^(minStreamBytes-1), minStreamBytes))
		}
	}
	return want
}

// selectTier returns the limits for streams with that many replicas, and how often the size of such a stream counts
// toward them.
func selectTier(a *jetstream.AccountInfo, replicas int) (_ jetstream.Tier, copies int) {
	if tier, ok := a.Tiers[fmt.Sprintf("R%d", replicas)]; ok {
		return tier, 1
	}
	return a.Tier, replicas
}

// quota is what an account allows a new stream.
type quota struct {
	storage   jetstream.StorageType
	perStream int64 // The largest size of a stream.
	isLimited bool
	free      int64 // The sizes of new streams may add up to this, if isLimited is set.
	copies    int   // See selectTier.

	limitsStreams bool // The account may have no space for a probe later.
}

// quotaOf returns the quota for streams with that many replicas. a is nil if the limits are unknown.
func quotaOf(a *jetstream.AccountInfo, replicas int) quota {
	q := quota{storage: jetstream.FileStorage, perStream: maxStreamBytes}
	if a == nil {
		return q
	}

	tier, copies := selectTier(a, replicas)
	q.limitsStreams = tier.Limits.MaxStreams > 0
	perStream, all, used := tier.Limits.StoreMaxStreamBytes, tier.Limits.MaxStore, max(tier.Store, tier.ReservedStore)
	if all == 0 { // File storage is disabled, as on an embedded server without Dir.
		q.storage = jetstream.MemoryStorage
		q.perStream = memoryBytes
		perStream, all, used = tier.Limits.MemoryMaxStreamBytes, tier.Limits.MaxMemory, max(tier.Memory, tier.ReservedMemory)
	}

	if perStream > 0 {
		q.perStream = max(min(q.perStream, perStream), minStreamBytes)
	}
	if all > 0 {
		q.isLimited = true
		q.copies = copies
		q.free = max(all-int64(used), 0) / int64(copies)
	}
	return q
}

// countReplicas raises the reservations of an account without tiers to at least those of the given streams. A server reserves
// the size of a stream for each replica, but before nats-server 2.15.4 it reports that size only once.
func countReplicas(account *jetstream.Tier, streams map[string]jetstream.StreamConfig) {
	reserved := map[jetstream.StorageType]uint64{}
	for _, c := range streams {
		reserved[c.Storage] += uint64(max(c.MaxBytes, 0) * int64(max(c.Replicas, 1)))
	}
	account.ReservedMemory = max(account.ReservedMemory, reserved[jetstream.MemoryStorage])
	account.ReservedStore = max(account.ReservedStore, reserved[jetstream.FileStorage])
}
