package admin

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsRole(pausableServer.serve)
	natstest.Main(m)
}

func within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func start(t testing.TB, cfg embedded.Config) *embedded.Server {
	t.Helper()
	s, err := embedded.Start(within(t, time.Minute), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// startCluster starts three servers, m1 to m3.
func startCluster(t testing.TB) ([]embedded.Config, []*embedded.Server) {
	t.Helper()
	natstest.Scenario(t)
	peers := natstest.Addrs(t, 3)
	cfgs, servers := make([]embedded.Config, 3), make([]*embedded.Server, 3)
	root := t.TempDir()
	var wg sync.WaitGroup
	for i, addr := range peers {
		name := fmt.Sprint("m", i+1)
		cfgs[i] = embedded.Config{
			Name: name, Dir: filepath.Join(root, name),
			Cluster: embedded.Cluster{Name: "test", Addr: addr, Peers: peers},
		}
		wg.Go(func() {
			s, err := embedded.Start(within(t, time.Minute), cfgs[i])
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = s.Close() })
			servers[i] = s
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return cfgs, servers
}

// connect connects a client to all servers.
func connect(t testing.TB, servers ...*embedded.Server) jetstream.JetStream {
	t.Helper()
	var urls []string
	for _, s := range servers {
		urls = append(urls, s.ClientURL())
	}
	return jetStream(t, natstest.Dial(t, strings.Join(urls, ",")))
}

func jetStream(t testing.TB, nc *nats.Conn) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// put publishes a message until it is stored.
func put(t testing.TB, js jetstream.JetStream, id string) {
	t.Helper()
	natstest.Eventually(t, "a message is stored", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.Publish(ctx, "s.x", []byte(id), jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
		return err == nil
	})
}

// stored returns how many messages of the stream S each server has on its own disk.
func stored(t testing.TB, srv *embedded.Server, names ...string) (counts []uint64) {
	t.Helper()
	sys, err := srv.System(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	kept, err := monitor.CollectFrom[server.JSInfo](t.Context(), sys, monitor.Ping("JSZ"), server.JSzOptions{Streams: true}, names)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		n := uint64(0)
		for _, account := range kept[name].AccountDetails {
			for _, s := range account.Streams {
				if s.Name == "S" {
					n = s.State.Msgs
				}
			}
		}
		counts = append(counts, n)
	}
	return counts
}
