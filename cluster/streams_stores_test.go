package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

// createOldStore creates a state store as a release without transactions and TTLs did.
func createOldStore(t *testing.T, n *cluster.Node, name string) {
	t.Helper()
	_, err := state.Open[int](t.Context(), n, name)
	noError(t, err)

	js, _ := jetstream.New(n.Conn())
	stream, err := js.Stream(t.Context(), "KV_catga-state_shop_"+name)
	noError(t, err)

	old := stream.CachedInfo().Config
	old.AllowAtomicPublish = false
	old.AllowMsgTTL = false
	noError(t, js.DeleteStream(t.Context(), old.Name))
	_, err = js.CreateStream(t.Context(), old)
	noError(t, err)
}

func TestUpgradeCoversThePermittedStores(t *testing.T) {
	ctx := t.Context()
	full, err := cluster.Permissions(cluster.Config{Cluster: "shop"}, "accounts", "unused")
	noError(t, err)
	limited, err := cluster.Permissions(cluster.Config{Cluster: "shop", NoProvision: true}, "accounts")
	noError(t, err)
	server := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: admin, password: pw}
		{user: full, password: pw, `+full.String()+`}
		{user: limited, password: pw, `+limited.String()+`}
	]}`))
	join := func(user string) *cluster.Node {
		nc := natstest.Dial(t, server.URL(), nats.UserInfo(user, "pw"))
		return startNode(t, nc, cluster.Config{Node: user, NoProvision: user == "limited"}, nil)
	}
	wantUpgrade := func(n *cluster.Node, want ...string) {
		t.Helper()
		if got, err := n.Streams().Upgrade(ctx); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: Upgrade() = %q, %v, want %q", n.ID(), got, err, want)
		}
	}

	admin := join("admin")
	createOldStore(t, admin, "accounts")
	createOldStore(t, admin, "prices")

	user := join("limited")
	accounts, err := state.Open[int](ctx, user, "accounts")
	noError(t, err)
	transact := func() error {
		_, err := accounts.UpdateMany(ctx, []string{"ann", "receipt"}, func(values map[string]int) error {
			values["ann"]++
			values["receipt"]++
			return nil
		})
		return err
	}

	wantUpgrade(user)
	if err := transact(); !errors.Is(err, cluster.ErrDiffers) {
		t.Errorf("UpdateMany() = %v before the upgrade, want ErrDiffers", err)
	}

	wantUpgrade(join("full"), "state.accounts")
	noError(t, transact())

	wantUpgrade(admin, "state.prices")
	wantUpgrade(admin)
}

// NATS cannot turn TTLs off, and UpdateKeyValue omits that setting.
func TestUpgradedStoreAcceptsUpdateKeyValue(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := startNode(t, natstest.Memory(t).Dial(t), cluster.Config{Node: "a"}, nil)
		createOldStore(t, n, "accounts")
		if got, err := n.Streams().Upgrade(t.Context()); err != nil || len(got) != 1 {
			t.Fatalf("Upgrade() = %q, %v, want the store", got, err)
		}

		js, _ := jetstream.New(n.Conn())
		config := jetstream.KeyValueConfig{Bucket: "catga-state_shop_accounts", Storage: jetstream.MemoryStorage, TTL: time.Hour}
		_, err := js.UpdateKeyValue(t.Context(), config)
		noError(t, err)
	})
}

func TestUpgradeSkipsAStoreThatCannotHaveBatches(t *testing.T) {
	n := startNode(t, natstest.Dial(t, natstest.Start(t).URL()), cluster.Config{Node: "a"}, nil)
	js, _ := jetstream.New(n.Conn())
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "KV_catga-state_shop_cache", Subjects: []string{"$KV.catga-state_shop_cache.>"}, PersistMode: jetstream.AsyncPersistMode,
		RePublish: &jetstream.RePublish{
			Source: "$KV.catga-state_shop_cache.>", Destination: wire.Cluster("shop").StateFeedSubject("cache", ">"),
		},
	})
	noError(t, err)

	if got, err := n.Streams().Upgrade(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("Upgrade() = %q, %v, want no change", got, err)
	}
}
