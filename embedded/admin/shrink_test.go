package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func awaitCreation(t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig) {
	t.Helper()
	natstest.Eventually(t, "the stream is created", func() bool {
		_, err := js.CreateStream(t.Context(), cfg)
		return err == nil
	})
}

// expectUsable checks the replicas and the one message of the stream S, and that it accepts a consumer, as a new node needs.
func expectUsable(t *testing.T, js jetstream.JetStream, replicas int) {
	t.Helper()
	natstest.Eventually(t, "the stream accepts a consumer", func() bool {
		_, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: fmt.Sprint("c", time.Now().UnixNano())})
		return err == nil
	})
	s, err := js.Stream(t.Context(), "S")
	must(t, err)
	if info := s.CachedInfo(); info.Config.Replicas != replicas || info.State.Msgs != 1 {
		t.Fatalf("%d replicas and %d messages, want %d and 1", info.Config.Replicas, info.State.Msgs, replicas)
	}
}

func TestReplicasShrinkAndGrowWithTheCluster(t *testing.T) {
	t.Parallel()
	cfgs, servers := startCluster(t)
	js := jetStream(t, servers[0].Conn())
	awaitCreation(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
	put(t, js, "1")
	must(t, servers[2].Close())
	must(t, Remove(within(t, 2*time.Minute), servers[0], "m3"))
	expectUsable(t, js, 2)
	cfgs[2].Name, cfgs[2].Dir = "m4", t.TempDir()
	must(t, Remove(within(t, 2*time.Minute), start(t, cfgs[2])))
	expectUsable(t, js, 3)
}

func TestRemovalProtectsTheLastCopy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		lost  []string
		force bool
		want  string
	}{
		{[]string{"m3"}, false, "a copy of LONELY,"},
		{[]string{"m2", "m3"}, true, "no running server has a copy of"},
	} {
		t.Run(fmt.Sprint("force ", c.force), func(t *testing.T) {
			t.Parallel()
			cfgs, servers := startCluster(t)
			js := jetStream(t, servers[0].Conn())
			_, tag := wire.ReadinessProbe("m3")
			awaitCreation(t, js, jetstream.StreamConfig{Name: "LONELY", Placement: &jetstream.Placement{Tags: []string{tag}}})
			_, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "LONELY"}) // It stays, but may move now.
			must(t, err)
			awaitCreation(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
			put(t, js, "1")
			natstest.Eventually(t, "the survivor has the message", func() bool { return stored(t, servers[0], "m1")[0] == 1 })
			remaining := len(servers) - len(c.lost)
			for _, s := range servers[remaining:] {
				must(t, s.Close())
			}
			ctx := within(t, 3*time.Minute)
			natstest.Eventually(t, "the refusal names the loss", func() bool { // The names need a leader.
				err := RemoveWith(ctx, servers[0], RemoveOptions{Force: c.force}, c.lost...)
				if peers, _ := Peers(ctx, servers[0]); !errors.Is(err, ErrPeer) || len(peers) != 3 {
					t.Fatalf("%v, with the servers %v", err, peers)
				}
				return strings.Contains(err.Error(), c.want)
			})
			must(t, RemoveWith(ctx, servers[0], RemoveOptions{Force: c.force, AcceptLoss: true}, c.lost...))
			if remaining == 1 {
				cfgs[1].Name, cfgs[1].Dir = "m4", t.TempDir()
				start(t, cfgs[1])
			}
			must(t, Remove(ctx, servers[0]))
			expectUsable(t, js, 2)
		})
	}
}

// With five servers, the cluster keeps its leader while both replicas of a stream are away.
func TestRefillingReplicaIsNoCopy(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	js := jetStream(t, servers[0].Conn())
	awaitCreation(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 2})
	put(t, js, "1")
	var holders []int
	natstest.Eventually(t, "two servers have the message", func() bool {
		holders = nil
		for n, count := range stored(t, servers[0], "m1", "m2", "m3") {
			if count == 1 {
				holders = append(holders, n)
			}
		}
		return len(holders) == 2
	})
	var operator *embedded.Server
	for n, addr := range natstest.Addrs(t, 2) {
		cfg := cfgs[0]
		cfg.Name, cfg.Dir, cfg.Cluster.Addr = fmt.Sprint("m", n+4), t.TempDir(), addr
		operator = start(t, cfg)
	}
	for _, n := range holders {
		must(t, servers[n].Close())
	}
	survivor, emptied := cfgs[holders[0]], cfgs[holders[1]]
	emptied.Dir = t.TempDir()
	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	starting.Go(func() {
		if s, err := embedded.Start(ctx, emptied); err == nil {
			t.Cleanup(func() { _ = s.Close() })
		}
	})
	sys, err := operator.System(ctx)
	must(t, err)
	defer sys.Close()
	natstest.Eventually(t, "the empty server has a replica", func() bool {
		s, err := surveyServers(ctx, sys, server.JSzOptions{Streams: true})
		info := s.kept[emptied.Name]
		return err == nil && monitor.IndexStreams(&info)["S"].Name != ""
	})
	natstest.Eventually(t, "the refusal names the stream", func() bool {
		err := Remove(ctx, operator, survivor.Name)
		if !errors.Is(err, ErrPeer) {
			t.Fatalf("the removal of the survivor has returned %v", err)
		}
		return strings.Contains(err.Error(), "a copy of S,")
	})
}

func TestStreamFromAShrunkClusterGrowsWithIt(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	ctx, js := within(t, 3*time.Minute), jetStream(t, servers[0].Conn())
	opts := provision.Options{Cluster: "shop", MaxBytes: 1 << 20}
	awaitCreation(t, js, jetstream.StreamConfig{Name: opts.Cluster.Stream(wire.Members), Replicas: 3})
	must(t, servers[2].Close())
	must(t, Remove(ctx, servers[0], "m3"))
	must(t, provision.Ensure(ctx, servers[0].Conn(), opts, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}))
	put(t, js, "1")
	expectUsable(t, js, 2)
	cfgs[2].Name, cfgs[2].Dir = "m4", t.TempDir()
	must(t, Remove(ctx, start(t, cfgs[2])))
	expectUsable(t, js, 3)
}
