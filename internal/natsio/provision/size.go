package provision

import (
	"cmp"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	defaultBytes   = 1 << 30
	smallBytes     = 64 << 20 // Many clusters fill this in less than a minute.
	minStreamBytes = 1 << 20
	memoryBytes    = 128 << 20 // The default size of an in-memory stream.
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

// hasStorageLimit reports whether an account is known to limit the total size of the streams that planStorage plans.
func hasStorageLimit(a *jetstream.AccountInfo, replicas int) bool {
	if a == nil {
		return false
	}
	tier, _ := selectTier(a, replicas)
	return cmp.Or(tier.Limits.MaxStore, tier.Limits.MaxMemory) > 0
}

// planStorage returns the size limit and the storage type of a new stream. The stream gets the wanted size, but at most
// one of the equal shares of the account's free storage. Every stream has a limit, even in an unlimited account, because
// due messages could not be stored if the account were full.
func planStorage(want int64, a *jetstream.AccountInfo, replicas, shares int) (int64, jetstream.StorageType) {
	if a == nil {
		return want, jetstream.FileStorage
	}
	tier, copies := selectTier(a, replicas)
	storage := jetstream.FileStorage
	perStream, all, used := tier.Limits.StoreMaxStreamBytes, tier.Limits.MaxStore, max(tier.Store, tier.ReservedStore)
	if all == 0 { // File storage is disabled, as on an embedded server without Dir.
		storage, want = jetstream.MemoryStorage, min(want, memoryBytes)
		perStream, all, used = tier.Limits.MemoryMaxStreamBytes, tier.Limits.MaxMemory, max(tier.Memory, tier.ReservedMemory)
	}
	if perStream > 0 {
		want = min(want, perStream)
	}
	if all > 0 {
		want = min(want, (all-int64(used))/int64(copies*shares))
	}
	return max(want, minStreamBytes), storage
}

// planAfterRefusal returns the size to try after the servers have refused one. They do not say how much they have free,
// but the space of the streams that were just created is certain, and can be divided again.
func planAfterRefusal(refused int64, created []jetstream.StreamConfig, shares int) int64 {
	var reserved int64
	for _, c := range created {
		reserved += c.MaxBytes
	}
	certain := min(reserved/int64(len(created)+shares), refused/2)
	return max(certain, refused/int64(shares), minStreamBytes)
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
