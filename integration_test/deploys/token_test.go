//go:build long

package deploys_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// serviceCopy is a copy of a service that embeds NATS, as a server or as a client.
type serviceCopy struct {
	cfg    embedded.Config
	server *embedded.Server
	node   *cluster.Node
}

// This is the order of "Add a first token" in docs/operations.md: one server, all clients, and then the other servers.
func TestFirstTokenIsAddedToARunningCluster(t *testing.T) {
	natstest.Scenario(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	copies := startCopies(ctx, t)
	expectRefusal(t, "nats://first@"+copies["s0"].cfg.Addr) // This is why the clients cannot go first.

	for _, name := range []string{"s2", "client-a", "client-b", "s1", "s0"} {
		c := copies[name]
		must(t, c.node.Leave(ctx))
		must(t, c.server.Close())

		c.cfg.Token = "first"
		must(t, c.start(ctx, t))

		for id, other := range copies {
			if err := other.node.Lock(ctx, "door", func(context.Context, cluster.Term) error { return nil }); err != nil {
				t.Fatalf("after %s got the token, %s cannot take a lock: %v", name, id, err)
			}
		}
	}

	for _, name := range []string{"s0", "s1", "s2"} {
		expectRefusal(t, "nats://"+copies[name].cfg.Addr)
	}
}

func expectRefusal(t *testing.T, url string) {
	t.Helper()
	nc, err := nats.Connect(url, nats.IgnoreDiscoveredServers(), nats.Timeout(time.Minute))
	if !errors.Is(err, nats.ErrAuthorization) {
		nc.Close()
		t.Errorf("Connect(%q) = %v, want a refused login", url, err)
	}
}

// startCopies starts three servers and two clients without a token.
func startCopies(ctx context.Context, t *testing.T) map[string]*serviceCopy {
	t.Helper()
	dir := t.TempDir()
	addrs := natstest.Addrs(t, 5)
	routes := natstest.Addrs(t, 5)
	peers := []string{"s0=" + routes[0], "s1=" + routes[1], "s2=" + routes[2]}

	copies := map[string]*serviceCopy{}
	errs := make([]error, len(addrs))
	var starts sync.WaitGroup
	for i, name := range []string{"s0", "s1", "s2", "client-a", "client-b"} {
		c := &serviceCopy{cfg: embedded.Config{
			Name: name, Dir: filepath.Join(dir, name), Addr: addrs[i],
			Cluster: embedded.Cluster{Name: clusterName, Addr: routes[i], Peers: peers},
		}}
		copies[name] = c
		starts.Go(func() { errs[i] = c.start(ctx, t) })
	}

	starts.Wait()
	must(t, errors.Join(errs...))
	return copies
}

func (c *serviceCopy) start(ctx context.Context, t *testing.T) error {
	server, err := embedded.DialOrStart(ctx, "", c.cfg)
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = server.Close() })

	node, err := cluster.New(server.Conn(), cluster.Config{Cluster: clusterName, Node: c.cfg.Name})
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = node.Close() })

	c.server = server
	c.node = node
	return node.Join(ctx)
}
