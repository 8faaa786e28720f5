package embedded

import (
	"crypto/tls"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natsio/lifeline"
	"github.com/catga/catga-go/internal/natstest"
)

func TestCopiesKeepLifelinesToTheirPeers(t *testing.T) {
	trusted := newAuthority(t)
	for name, configure := range map[string]func(*Config){
		"open":  func(*Config) {},
		"token": func(cfg *Config) { cfg.Token = "open" },
		"users and mutual TLS": func(cfg *Config) {
			cfg.Users, cfg.Cluster.Secret = []User{{Name: "app", Password: "open"}}, "between-us"
			cfg.TLS = trusted.both(t)
			cfg.TLS.ClientAuth = tls.RequireAndVerifyClientCert
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfgs := configs(t, 3)
			for i := range cfgs {
				cfgs[i].Addr = "127.0.0.1:0"
				configure(&cfgs[i])
			}
			servers := startAll(t, cfgs)
			own, monitor := servers[0].Conn(), servers[1].Conn()
			line, err := lifeline.Open(t.Context(), own)
			if err != nil {
				t.Fatal(err)
			}
			if line.ID.Server == own.ConnectedServerId() || lifeline.IsReleased(t.Context(), monitor, line.ID) {
				t.Errorf("the lifeline %v leads to its own server, or counts as released", line.ID)
			}

			awaitIdleLifeline(t, servers, line.ID)
			line.Release()
			natstest.Eventually(t, "a peer proves the exit", func() bool { return lifeline.IsReleased(t.Context(), monitor, line.ID) })
			if lifeline.Host(own) != "" {
				t.Error("a clustered server counts as standalone")
			}
		})
	}
}

// awaitIdleLifeline waits until the server has finished its reply to the login. A close during a write proves nothing.
func awaitIdleLifeline(t *testing.T, servers []*Server, id lifeline.ID) {
	t.Helper()
	i := slices.IndexFunc(servers, func(s *Server) bool { return s.inst.NATS.ID() == id.Server })

	natstest.Eventually(t, "the lifeline is idle", func() bool {
		listed := must(servers[i].inst.NATS.Connz(&server.ConnzOptions{CID: id.Primary})).Conns
		return len(listed) == 1 && listed[0].Pending == 0
	})
}

func TestStandaloneServerProvesTheExitOfItsPredecessor(t *testing.T) {
	natstest.Scenario(t)
	cfg := Config{Dir: t.TempDir()}
	first := start(t, cfg)
	host := lifeline.Host(first.Conn())
	if host == "" || lifeline.HasReplacedHost(first.Conn(), host) {
		t.Fatalf("the running host %q counts as replaced", host)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if !lifeline.HasReplacedHost(start(t, cfg).Conn(), host) {
		t.Error("the lock of the directory proves nothing")
	}
}
