package provision

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestQuota(t *testing.T) {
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
		"some of it is used": {&jetstream.AccountInfo{
			Store: 100 * mb, ReservedStore: 400 * mb, Limits: jetstream.AccountLimits{MaxStore: 1000 * mb},
		}, 1, 5, 100 * mb, jetstream.FileStorage},
		"all of it is used": {&jetstream.AccountInfo{
			Store: 1000 * mb, Limits: jetstream.AccountLimits{MaxStore: 1000 * mb},
		}, 1, 5, 0, jetstream.FileStorage},
		"tier, limits per replica": {&jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{
			"R1": limits(open), "R3": limits(jetstream.AccountLimits{MaxStore: 600 * mb}),
		}}, 3, 5, 100 * mb, jetstream.FileStorage},
		"memory only": {&jetstream.AccountInfo{Tier: limits(jetstream.AccountLimits{MaxMemory: 600 * mb})}, 1, 5, 100 * mb, jetstream.MemoryStorage},
	} {
		t.Run(name, func(t *testing.T) {
			q := quotaOf(c.account, c.replicas)
			got := min(1024*mb, q.perStream)
			if q.isLimited {
				got = min(got, q.free/int64(c.missing+1))
			}
			if got != c.want || q.storage != c.storage {
				t.Errorf("a share is %d bytes in %v, want %d in %v", got, q.storage, c.want, c.storage)
			}
		})
	}
}

func TestDefaultSizesFitTheSmallestServer(t *testing.T) {
	const mb, c = 1 << 20, wire.Cluster("shop")
	small := read.ServerCapacity{Disk: 768 * mb, Memory: 128 * mb}
	for _, tt := range []struct {
		stream   string
		capacity read.ServerCapacity
		want     int64
	}{
		{"work", read.ServerCapacity{}, 1024 * mb},
		{"jobs", read.ServerCapacity{Disk: 100 << 30, Memory: 8 << 30}, 1024 * mb},
		{"work", small, 48 * mb},
		{"jobs", small, 32 * mb},
		{"state.accounts", small, 32 * mb},
		{"work", read.ServerCapacity{Memory: 128 * mb}, 1024 * mb},
		{"keys", read.ServerCapacity{Memory: 128 * mb}, 64 * mb},
		{"work", read.ServerCapacity{Disk: mb}, minStreamBytes},
	} {
		s, _ := c.LookupStream(tt.stream)
		if got := fitServers(1024*mb, s, tt.capacity); got != tt.want {
			t.Errorf("%s on %+v gets %d MiB, want %d", tt.stream, tt.capacity, got/mb, tt.want/mb)
		}
	}
}

func TestReplicasCountOnceWithEveryServer(t *testing.T) {
	streams := map[string]jetstream.StreamConfig{"a": {MaxBytes: 100, Replicas: 3}, "b": {MaxBytes: 10, Replicas: 1}}
	for _, reported := range []uint64{110, 310} {
		account := jetstream.Tier{ReservedStore: reported}
		if countReplicas(&account, streams); account.ReservedStore != 310 {
			t.Errorf("a report of %d bytes counts as %d", reported, account.ReservedStore)
		}
	}
}

func TestCappedSizeIsLogged(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText(`server_metadata { "`+wire.MetadataMemory+`": "209715200" }`)).URL())
	var log strings.Builder
	o := Options{Cluster: "shop", Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	store, work := o.Cluster.StateBucket("documents").Stream(), o.Cluster.Stream(wire.Work)
	if err := Ensure(t.Context(), nc, o, jetstream.StreamConfig{Name: store}, jetstream.StreamConfig{Name: work}); err != nil {
		t.Fatal(err)
	}
	if got := log.String(); !strings.Contains(got, store+" bytes=52428800 server_memory=209715200") || strings.Contains(got, work) {
		t.Errorf("only the store should be reported: %s", got)
	}
}
