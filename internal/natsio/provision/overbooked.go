package provision

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// IsOverbooked reports whether the account of a replicated stream is known to reserve more storage than its limit allows.
// After a successful update, it means that the limit has fallen meanwhile, so a replica may have refused the update.
func IsOverbooked(ctx context.Context, js jetstream.JetStream, c jetstream.StreamConfig) bool {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if c.Replicas < 2 || !access.Allows(ctx, js.Conn(), "$JS.API.INFO") {
		return false
	}
	account, err := js.AccountInfo(ctx)
	return err == nil && exceedsLimit(*account, c)
}

// exceedsLimit compares the reservations and the limit that apply to a stream.
func exceedsLimit(account jetstream.AccountInfo, c jetstream.StreamConfig) bool {
	countReplicas(&account.Tier, map[string]jetstream.StreamConfig{c.Name: c})
	tier, _ := selectTier(&account, c.Replicas)
	reserved, limit := tier.ReservedStore, tier.Limits.MaxStore
	if c.Storage == jetstream.MemoryStorage {
		reserved, limit = tier.ReservedMemory, tier.Limits.MaxMemory
	}
	return limit >= 0 && reserved > uint64(limit)
}
