package admin

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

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
