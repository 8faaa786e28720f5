package admin

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/storage/backupstatus"
)

// With plain addresses, DialOrStart must tell a replacement or a growth from a further copy.
func TestPlainPeersThroughReplacementsAndGrowth(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	addrs := append(cfgs[0].Cluster.Peers[:3:3], natstest.Addrs(t, 4)...)
	ctx := within(t, 8*time.Minute)
	js := jetStream(t, servers[0].Conn())
	awaitCreation(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
	put(t, js, "1")
	launch := func(name string, wantServer bool, own int, peers ...int) *embedded.Server {
		t.Helper()
		cfg := embedded.Config{Name: name, Dir: t.TempDir(), Cluster: embedded.Cluster{Name: "test", Addr: addrs[own]}}
		for _, n := range peers {
			cfg.Cluster.Peers = append(cfg.Cluster.Peers, addrs[n])
		}
		s, err := embedded.DialOrStart(ctx, "", cfg)
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		if s.Embedded() != wantServer {
			t.Fatalf("%s runs a server: %v", name, s.Embedded())
		}
		return s
	}
	remove := func(s *embedded.Server, replicas int) {
		t.Helper()
		must(t, s.Close())
		must(t, Remove(ctx, servers[0], s.Name()))
		expectUsable(t, js, replicas)
	}
	launch("extra", false, 6, 0, 1, 2)

	must(t, servers[2].Close())
	launch("unplanned", true, 2, 0, 1, 2)
	remove(servers[2], 3)

	launch("planned", true, 3, 0, 2, 3)
	remove(servers[1], 3)

	fourth := launch("fourth", true, 4, 0, 2, 3, 4, 5)
	fifth := launch("fifth", true, 5, 0, 2, 3, 4, 5)
	must(t, Replicate(ctx, servers[0], 5))
	launch("extra", false, 6, 0, 2, 3, 4, 5)

	// For a copy that lists three peers, the cluster has surplus servers. One of those loses its disk.
	launch("extra", false, 6, 0, 2, 3)
	must(t, fifth.Close())
	fifth = launch("fifth", true, 5, 0, 2, 3)

	remove(fifth, 4)
	remove(fourth, 3)
}

func TestClientCopyTakesNoBackups(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	ctx := within(t, 2*time.Minute)
	cfgs[0].Name, cfgs[0].Dir = "extra", t.TempDir()
	client, err := embedded.DialOrStart(ctx, "", cfgs[0])
	must(t, err)
	t.Cleanup(func() { _ = client.Close() })
	join := func(id string, s *embedded.Server) {
		node, err := cluster.New(s.Conn(), cluster.Config{Cluster: "shop", Node: id})
		must(t, err)
		t.Cleanup(func() { _ = node.Close() })
		must(t, BackupEvery(node, BackupConfig{Dir: t.TempDir()}))
		must(t, node.Join(ctx))
	}
	join("client", client) // The first candidate wins the election.
	join("server", servers[0])
	var status backupstatus.Status
	natstest.Eventually(t, "a backup is recorded", func() bool {
		status, err = backupstatus.Read(ctx, client.Conn(), "shop")
		return err == nil && status.Node != ""
	})
	if status.Node != "server" {
		t.Errorf("the %s has taken the backup", status.Node)
	}
}
