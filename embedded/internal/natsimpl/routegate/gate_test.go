package routegate

import (
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natstest"
)

// startGated starts a server whose gate gets no notices, as with a version of nats-server that has changed their text.
func startGated(t *testing.T, cfg Config, addr string, routes ...string) *server.Server {
	t.Helper()
	gate := New(t.Context(), cfg)
	o := &server.Options{
		ServerName: cfg.Identity.Server, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true,
		Cluster:                    server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: int(netip.MustParseAddrPort(addr).Port())},
		CustomRouterAuthentication: gate,
	}
	for _, route := range routes {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats-route", Host: route})
	}
	srv, err := server.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	gate.Attach(srv)
	srv.Start()
	t.Cleanup(func() {
		gate.Close()
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	return srv
}

func TestGateWorksWithoutNotices(t *testing.T) {
	natstest.Scenario(t)
	for name, c := range map[string]struct {
		isConfigured bool // The dialed server has the other one among its peers.
		want         string
	}{"a peer is refused": {true, "refused"}, "a stranger is reported": {false, "unchecked"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addrs := natstest.Addrs(t, 2)
			events := make(chan string, 1000)
			dialed := Config{
				Identity:    Identity{Server: "a", Cluster: "test", ClusterID: "prod"},
				OnRefusal:   func(string, string) { events <- "refused" },
				OnUnchecked: func(string) { events <- "unchecked" },
			}
			dialer := dialed
			dialer.Identity = Identity{Server: "b", Cluster: "test", ClusterID: "stage"}
			if c.isConfigured {
				dialed.Peers = addrs[1:]
			}
			startGated(t, dialed, addrs[0])
			startGated(t, dialer, addrs[1], addrs[0])
			select {
			case got := <-events:
				if got != c.want {
					t.Errorf("the route was %s", got)
				}
			case <-time.After(time.Minute):
				t.Error("nothing was reported")
			}
		})
	}
}
