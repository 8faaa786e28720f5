//go:build long

package faults_test

import (
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// Embedded servers form a cluster. Their clients need a password, but Cluster.Secret
// is empty, for instance because an environment variable is not set. Anybody could
// connect a server to them and read everything, so Start refuses.
func TestClusterOfServersWithoutASecret(t *testing.T) {
	t.Parallel()
	s, err := embedded.Start(t.Context(), embedded.Config{
		Dir: t.TempDir(),
		Cluster: embedded.Cluster{
			// These count as network addresses, but are scoped to the loopback interface.
			Name: "shop", Addr: "[fe80::d1%lo]:6222", Peers: []string{"[fe80::d1%lo]:6222", "[fe80::d2%lo]:6222", "[fe80::d3%lo]:6222"},
		},
		Users: []embedded.User{{Name: "app", Password: "secret"}},
	})
	if !errors.Is(err, embedded.ErrConfig) {
		t.Errorf("Start returned %v", err)
	}
	if err == nil {
		_ = s.Close()
	}
}

// A stranger starts a NATS server without any password and connects it to one of
// three embedded servers, which have a secret. It does not become a part of their
// cluster.
func TestServerOfAStranger(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	peers := natstest.Addrs(t, 3)
	servers := make(chan *embedded.Server, len(peers))
	for i, addr := range peers {
		go func() {
			s, err := embedded.Start(t.Context(), embedded.Config{
				Name: fmt.Sprint("s", i), Dir: t.TempDir(),
				Cluster: embedded.Cluster{Name: "shop", Addr: addr, Peers: peers, Secret: "secret"},
			})
			if err != nil {
				t.Error(err)
			}
			servers <- s
		}()
	}
	var one *embedded.Server
	for range peers {
		if s := <-servers; s != nil {
			one = s
			t.Cleanup(func() { _ = s.Close() })
		}
	}
	if t.Failed() {
		return
	}
	stranger, err := server.NewServer(&server.Options{
		ServerName: "stranger", Host: "127.0.0.1", Port: -1, NoSigs: true, NoLog: true,
		Cluster: server.ClusterOpts{Name: "shop", Host: "127.0.0.1", Port: -1},
		Routes:  []*url.URL{{Scheme: "nats-route", Host: peers[0]}},
	})
	must(t, err)
	stranger.Start()
	t.Cleanup(func() { stranger.Shutdown(); stranger.WaitForShutdown() })
	if !stranger.ReadyForConnections(time.Minute) {
		t.Fatal("the stranger's server does not listen")
	}
	sub, err := dial(t, stranger.ClientURL()).SubscribeSync("payroll")
	must(t, err)
	if within(3*time.Second, func() bool {
		must(t, one.Conn().Publish("payroll", nil))
		_, err := sub.NextMsg(100 * time.Millisecond)
		return err == nil
	}) {
		t.Error("a stranger's server reads the messages")
	}
}

// A user of an embedded server has an empty list of subjects to subscribe to. That
// allows none, although nats-server treats an empty list like no list.
func TestUserWithAnEmptyListOfSubjects(t *testing.T) {
	t.Parallel()
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0", Users: []embedded.User{
		{Name: "writer", Password: "secret", Publish: []string{"metrics.>"}, Subscribe: []string{}},
	}})
	must(t, err)
	t.Cleanup(func() { _ = srv.Close() })
	writer := dial(t, srv.ClientURL(), nats.UserInfo("writer", "secret"))
	sub, err := writer.SubscribeSync("payroll")
	if err != nil {
		return // refused at once
	}
	_ = writer.Flush()
	must(t, srv.Conn().Publish("payroll", nil))
	if _, err := sub.NextMsg(2 * time.Second); err == nil {
		t.Error("a user who may read nothing has read a message")
	}
}
