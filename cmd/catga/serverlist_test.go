package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// configureServers describes m1, m2 and so on, with a token for clients and a password for the operator.
func configureServers(t *testing.T, n int) (all []embedded.Config) {
	t.Helper()
	addrs := natstest.Addrs(t, 2*n)
	for i := range n {
		all = append(all, embedded.Config{
			Name: fmt.Sprint("m", i+1), Dir: t.TempDir(), Addr: addrs[n+i], Token: "for-clients",
			Cluster: embedded.Cluster{Name: "shop", Addr: addrs[i], Peers: addrs[:n], OperatorPassword: "for-operators"},
		})
	}
	return all
}

// newClient returns a shop without nodes that reaches srv with the token for clients.
func newClient(srv *embedded.Server) *shop {
	return &shop{
		url: strings.Replace(srv.ClientURL(), "//", "//for-clients@", 1), srv: srv,
		nodes: map[string]*cluster.Node{}, conns: map[string]*nats.Conn{},
	}
}

func startEmbeddedServers(t *testing.T, configs []embedded.Config) []*embedded.Server {
	t.Helper()
	servers, errs := make([]*embedded.Server, len(configs)), make([]error, len(configs))
	var starting sync.WaitGroup
	for i, cfg := range configs {
		starting.Go(func() {
			if servers[i], errs[i] = embedded.Start(t.Context(), cfg); errs[i] == nil {
				t.Cleanup(func() { _ = servers[i].Close() })
			}
		})
	}
	starting.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return servers
}

func TestOperatorSeesAndRemovesALostEmbeddedServer(t *testing.T) {
	natstest.Scenario(t)
	servers := startEmbeddedServers(t, configureServers(t, 3))
	operator := &shop{url: servers[0].ClientURL()}
	client := newClient(servers[0])
	client.join(t, "orders-1", nil)
	client.eventually(t, `(?s)m1 +up +2\..*m2 +up +2\..*m3 +up +2\..*would survive 1 server failure`, "servers")
	client.eventually(t, `Everything is fine`, "status")

	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	client.eventually(t, `^Risks.*\nx NATS server m3 is down.*\n(  .*\n)*  - Replicas are missing.*\n(  .*\n)*1 of 1 nodes`, "status")
	client.eventually(t, `(?s)x NATS server m3 is down.*catga remove m3 --user operator`, "doctor")
	client.eventually(t, `(?s)m3 +down.*would not survive`, "servers")
	natstest.Eventually(t, "the metrics name the server", func() bool {
		w := httptest.NewRecorder()
		dashboard.Metrics(client.nodes["orders-1"]).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return matches(`(?s)current_replicas{stream="work"} 2\n.*server_state{server="m3",state="down"} 1\n`, w.Body.String())
	})

	client.want(t, 2, `operator's credentials`, "remove", "m3", "--yes")
	operator.want(t, 3, `(?i)authorization`, "remove", "m3", "--yes", "--user", "operator", "--password", "for-clients")
	advice := client.run(t, "doctor").out
	t.Setenv("NATS_USER", "operator")
	t.Setenv("NATS_PASSWORD", "for-operators")
	operator.want(t, 0, `m3 +lost`, "remove")
	operator.want(t, 2, `m2 is connected`, "remove", "m2", "--yes")
	runSuggestions(t, regexp.MustCompile(`catga remove m3.*`).FindString(advice))
	operator.want(t, 0, `m2 +up.*\n$`, "remove")
	t.Setenv("NATS_USER", "")
	t.Setenv("NATS_PASSWORD", "")
	client.eventually(t, `^Risks.*\n! The cluster has 2 of its 3 NATS servers`, "status")
}

func TestOperatorSeesAndRemovesACrashedExternalServer(t *testing.T) {
	natstest.Slow(t)
	servers := natstest.StartCluster(t, 3, natstest.ConfigText(`
		accounts {
			SHOP: { jetstream: enabled, users: [{user: shop, password: pw}] }
			OPS: { users: [{user: admin, password: pw}] }
		}
		system_account: OPS
		no_auth_user: shop`)).Servers
	s := &shop{url: servers[0].URL()}
	join := func() {
		n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	join()
	lost := servers[2]
	lost.Kill()
	s.eventually(t, `NATS server `+lost.Name()+` is down`, "status")
	s.want(t, 2, `add a server, or run catga replicate 2`, "remove", lost.Name(), "--yes", "--user", "admin", "--password", "pw")
	s.want(t, 0, ``, "replicate", "2")
	join()
}
