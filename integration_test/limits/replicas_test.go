//go:build long

package limits_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestNewStreamsGetTheReplicasOfTheOthers(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3)
	l := &lab{T: t, url: servers.URL()}
	js := l.jetStream()
	wantReplicas := func(stream string, want int) {
		l.Helper()
		s, err := js.Stream(l.ctx(), stream)
		l.must(err)
		if got := s.CachedInfo().Config.Replicas; got != want {
			l.Errorf("%s has %d replicas, want %d", stream, got, want)
		}
	}
	first, err := cluster.New(natstest.Dial(t, l.url), cluster.Config{Cluster: "shop", Replicas: 2, MaxBytes: 1 << 20})
	l.must(err)
	defer first.Close()
	l.must(first.Observe(l.ctx()))

	// Another node, which has no setting, recreates one stream, and creates one while it is disconnected.
	l.must(js.DeleteStream(l.ctx(), "catga_shop_DEAD"))
	proxy := natstest.NewProxy(t, servers.Servers[0].URL())
	n, err := cluster.New(natstest.Dial(t, proxy.URL(), nats.IgnoreDiscoveredServers()), cluster.Config{Cluster: "shop", MaxBytes: 1 << 20})
	l.must(err)
	defer n.Close()
	l.must(n.Join(l.ctx()))
	wantReplicas("catga_shop_DEAD", 2)
	proxy.Refuse()
	natstest.Eventually(t, "the node is disconnected", func() bool { return !n.Conn().IsConnected() })
	defer time.AfterFunc(300*time.Millisecond, proxy.Accept).Stop()
	_, err = state.Open[string](l.ctx(), n, "notes")
	l.must(err)
	const store = "KV_catga-state_shop_notes"
	wantReplicas(store, 2)
	natstest.Eventually(t, "the check passes", func() bool { return n.Check(l.ctx()) == nil })

	s, err := js.Stream(l.ctx(), store)
	l.must(err)
	config := s.CachedInfo().Config
	config.Replicas = 1
	_, err = js.UpdateStream(l.ctx(), config)
	l.must(err)
	natstest.Eventually(t, "Check and Doctor name the store", func() bool {
		err := n.Check(l.ctx())
		return err != nil && strings.Contains(err.Error(), store) && doctorMentions(l.ctx(), n, store, "catga replicate 2")
	})
}

// doctorMentions reports whether one check of the doctor has found a text and suggests a fix.
func doctorMentions(ctx context.Context, n *cluster.Node, found, fix string) bool {
	report, err := dashboard.Inspect(n).Doctor(ctx)
	if err != nil {
		return false
	}
	for _, c := range report.Checks {
		if c.Level != "ok" && strings.Contains(c.Found, found) && strings.Contains(c.Fix, fix) {
			return true
		}
	}
	return false
}
