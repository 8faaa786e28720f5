package provision

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	defaultBytes   = 1 << 30
	smallBytes     = 64 << 20 // Many clusters fill this in less than a minute.
	minStreamBytes = 1 << 20
	memoryBytes    = 128 << 20 // The default size of an in-memory stream.
)

// planStorage returns the size limit and the storage type of a new stream. The stream gets the wanted size if the account can
// afford that for every missing stream plus one, since some streams, such as the one for topics, are created later.
// Every stream has a limit, even in an unlimited account, because due messages could not be stored if the account were
// full.
func planStorage(want int64, a *jetstream.AccountInfo, replicas, missing int) (int64, jetstream.StorageType) {
	if a == nil {
		return want, jetstream.FileStorage
	}
	tier := a.Tier
	if t, ok := a.Tiers[fmt.Sprintf("R%d", replicas)]; ok {
		tier, replicas = t, 1 // The limits of a tier apply per replica.
	}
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
		want = min(want, (all-int64(used))/int64(replicas*(missing+1)))
	}
	return max(want, minStreamBytes), storage
}

// countReplicas corrects the reservations of an account without tiers for the given streams. The server reports the size
// of each stream once, but reserves it for each replica.
func countReplicas(account *jetstream.Tier, streams map[string]jetstream.StreamConfig) {
	for _, c := range streams {
		more := uint64(max(c.MaxBytes, 0) * int64(max(c.Replicas-1, 0)))
		if c.Storage == jetstream.MemoryStorage {
			account.ReservedMemory += more
		} else {
			account.ReservedStore += more
		}
	}
}
