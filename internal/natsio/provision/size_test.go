package provision

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestSize(t *testing.T) {
	const mb = 1 << 20
	limits := func(l jetstream.AccountLimits) jetstream.Tier { return jetstream.Tier{Limits: l} }
	open := jetstream.AccountLimits{MaxStore: -1, MaxMemory: -1}
	for name, c := range map[string]struct {
		account           *jetstream.AccountInfo
		replicas, missing int
		want              int64
		storage           jetstream.StorageType
	}{
		"unknown limits":       {nil, 1, 5, 1024 * mb, jetstream.FileStorage},
		"no limits":            {&jetstream.AccountInfo{Tier: limits(open)}, 3, 5, 1024 * mb, jetstream.FileStorage},
		"limit per stream":     {&jetstream.AccountInfo{Tier: limits(jetstream.AccountLimits{MaxStore: -1, StoreMaxStreamBytes: 100 * mb})}, 1, 5, 100 * mb, jetstream.FileStorage},
		"limit of the account": {&jetstream.AccountInfo{Tier: limits(jetstream.AccountLimits{MaxStore: 1800 * mb})}, 3, 5, 100 * mb, jetstream.FileStorage},
		"some of it is used": {&jetstream.AccountInfo{Tier: jetstream.Tier{
			Store: 100 * mb, ReservedStore: 400 * mb, Limits: jetstream.AccountLimits{MaxStore: 1000 * mb},
		}}, 1, 5, 100 * mb, jetstream.FileStorage},
		"all of it is used": {&jetstream.AccountInfo{Tier: jetstream.Tier{
			Store: 1000 * mb, Limits: jetstream.AccountLimits{MaxStore: 1000 * mb},
		}}, 1, 5, minStreamBytes, jetstream.FileStorage},
		"tier, limits per replica": {&jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{
			"R1": limits(open), "R3": limits(jetstream.AccountLimits{MaxStore: 600 * mb}),
		}}, 3, 5, 100 * mb, jetstream.FileStorage},
		"memory only": {&jetstream.AccountInfo{Tier: limits(jetstream.AccountLimits{MaxMemory: 600 * mb})}, 1, 5, 100 * mb, jetstream.MemoryStorage},
	} {
		t.Run(name, func(t *testing.T) {
			if got, storage := planStorage(1024*mb, c.account, c.replicas, c.missing+1); got != c.want || storage != c.storage {
				t.Errorf("%d bytes in %v, want %d in %v", got, storage, c.want, c.storage)
			}
		})
	}
}
