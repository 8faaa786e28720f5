//go:build long

package limits_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// openSessions opens a store on three servers that have ample storage.
func openSessions(t *testing.T) (*lab, []*natstest.Server, *cluster.Node, *state.Store[int]) {
	servers := natstest.StartCluster(t, 3).Servers
	l := &lab{T: t, url: servers[0].URL(), runs: map[string]int{}}
	n := must(cluster.New(natstest.Dial(t, l.url), cluster.Config{Cluster: "shop"}))
	t.Cleanup(func() { _ = n.Close() })

	sessions, err := state.Open[int](l.ctx(), n, "sessions")
	l.must(err)
	for _, s := range servers {
		s.WaitReady(t)
	}
	return l, servers, n, sessions
}

func increment(v *int) error {
	*v++
	return nil
}

func TestChangesSpareAServerThatIsOverbooked(t *testing.T) {
	t.Parallel()
	l, servers, n, sessions := openSessions(t)
	small := servers[2]
	natstest.Eventually(t, "the third server has the store", func() bool {
		_, streams := unevenLab{lab: l}.inspect(small)
		return len(streams) == 1
	})

	small.Stop(t)
	small.Configure(t, "jetstream { max_file_store: 100MB }")
	small.RestartNoWait(t) // It may report itself as unhealthy, because NATS can replay a creation as an update.
	js := l.jetStream()
	natstest.Eventually(t, "the cluster knows that the server is overbooked", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "DRY_RUN", Replicas: 5, MaxBytes: 1})
		return err != nil && strings.Contains(err.Error(), "insufficient storage")
	})

	_, err := sessions.Update(l.ctx(), "ann", increment, state.TTL(time.Second))
	l.must(err)
	natstest.Eventually(t, "the value has expired", func() bool {
		all, err := sessions.All(l.ctx())
		return err == nil && len(all) == 0
	})

	_, err = n.Streams().Update(l.ctx(), "state.sessions", cluster.StreamLimits{MaxBytes: 50 << 20})
	if !errors.Is(err, cluster.ErrWouldDiscard) || !strings.Contains(err.Error(), "max_file_store") {
		t.Errorf("Update() = %v, want ErrWouldDiscard with the name of the setting", err)
	}

	stream, err := js.Stream(l.ctx(), "KV_catga-state_shop_sessions")
	l.must(err)
	if c := stream.CachedInfo().Config; c.AllowMsgTTL || c.MaxBytes != 1<<30 {
		t.Errorf("the store has the settings %+v, want those that the small server has", c)
	}
}

func TestFirstTTLWorksWhileAServerIsDown(t *testing.T) {
	t.Parallel()
	l, servers, _, sessions := openSessions(t)
	servers[2].Stop(t)
	natstest.Eventually(t, "the store has a leader", func() bool {
		_, err := sessions.All(l.ctx())
		return err == nil
	})

	_, err := sessions.Update(l.ctx(), "ann", increment, state.TTL(time.Hour))
	l.must(err)

	stream, err := l.jetStream().Stream(l.ctx(), "KV_catga-state_shop_sessions")
	l.must(err)
	if !stream.CachedInfo().Config.AllowMsgTTL {
		t.Error("the store does not allow TTLs")
	}
}
