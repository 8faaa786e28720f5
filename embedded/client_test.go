package embedded

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// namedConfigs returns the configurations of the servers s0, s1 and so on, which get random client ports.
func namedConfigs(t testing.TB, n int) []Config {
	t.Helper()
	cfgs := configs(t, n)
	var peers []string
	for i := range cfgs {
		cfgs[i].Name, cfgs[i].SyncEvery = fmt.Sprint("s", i), time.Minute
		peers = append(peers, cfgs[i].Name+"="+cfgs[i].Cluster.Addr)
	}
	for i := range cfgs {
		cfgs[i].Cluster.Addr, cfgs[i].Cluster.Peers = "", peers
	}
	return cfgs
}

// copyConfig returns the configuration of another copy, and a function that reads its log.
func copyConfig(t testing.TB, cfg Config, name string) (_ Config, readLog func() string) {
	root := t.TempDir()
	log := must(os.Create(filepath.Join(root, "log")))
	t.Cleanup(func() { _ = log.Close() })
	cfg.Name, cfg.Dir, cfg.Log = name, filepath.Join(root, "data"), slog.New(slog.NewTextHandler(log, nil))
	return cfg, func() string { return string(must(os.ReadFile(log.Name()))) }
}

func dialOrStart(t testing.TB, cfg Config, opts ...nats.Option) *Server {
	t.Helper()
	s, err := DialOrStart(within(t, 2*time.Minute), "", cfg, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func expectRefusal(t *testing.T, cfg Config, want error, text string) {
	t.Helper()
	if _, err := DialOrStart(within(t, time.Minute), "", cfg); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, want, text)
	}
}

func TestNamedPeersAreValidated(t *testing.T) {
	natstest.Scenario(t)
	for peers, want := range map[string]string{
		"a=h:1,h:2,c=h:3":     "names only some servers",
		"a=h:1,a=h:2,c=h:3":   `the name "a" twice`,
		"a=h:1,b=h:1,c=h:3":   `"h:1" twice`,
		"a=h:1,=h:2,c=h:3":    `the name ""`,
		"a=h:1":               "names one server",
		"a=http://h:1,b=,c=h": "not host:port",
		"A=h:1,b=h:2,c=h:3":   `"a" is not among the servers in Cluster.Peers (A, b, c)`,
	} {
		cfg := Config{Name: "a", Dir: t.TempDir(), Cluster: Cluster{Name: "c", Secret: "s", Peers: []string{peers}}}
		if _, err := Start(within(t, 0), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", peers, err)
		}
	}
}

func TestEntrySuppliesThePeerAddr(t *testing.T) {
	for want, overrides := range map[string][]string{
		"127.0.0.1:1": {"CATGA_NAME=a"},
		":2":          {"CATGA_NAME=b"},
		"[::1]:3":     {"CATGA_NAME=c"},
		":9":          {"CATGA_NAME=c", "CATGA_PEER_ADDR=:9"},
	} {
		cfg := must(ConfigFromEnv(append(overrides, "CATGA_SECRET=s", "CATGA_PEERS=a=127.0.0.1:1, b = host:2,c=[::1]:3")...))
		if got := must(cfg.validate()).Cluster.Addr; got != want {
			t.Errorf("%v: got %s, want %s", overrides, got, want)
		}
	}
}

func TestUnlistedCopyIsAClient(t *testing.T) {
	t.Parallel()
	cfgs := namedConfigs(t, 3)
	secure := newAuthority(t).both(t)
	secure.ClientAuth = tls.RequireAndVerifyClientCert
	for i := range cfgs {
		cfgs[i].TLS, cfgs[i].Token = secure, "open"
		cfgs[i].Cluster.TLS, cfgs[i].Cluster.Secret = secure, "between-us"
	}
	cfg, readLog := copyConfig(t, cfgs[0], "s3")
	var early *Server
	connected := make(chan error, 1)
	go func() {
		var err error
		early, err = DialOrStart(t.Context(), "", cfg)
		connected <- err
	}()
	natstest.Eventually(t, "the client says why it waits", func() bool { return strings.Contains(readLog(), "so this copy is a client") })
	servers := startAll(t, cfgs)
	if err := <-connected; err != nil {
		t.Fatal(err)
	}
	defer early.Close()
	js := replicated(t, must(early.Dial(t.Context())))
	if _, err := os.Stat(cfg.Dir); early.Embedded() || err == nil {
		t.Error("the client has a server or a directory")
	}

	wrong := cfg
	wrong.Token = ""
	expectRefusal(t, wrong, nats.ErrAuthorization, "CATGA_TOKEN")
	dialOrStart(t, wrong, nats.TokenHandler(func() string { return "open" }))
	wrong.TLS = &tls.Config{Certificates: secure.Certificates}
	expectRefusal(t, wrong, nats.ErrTLS, "RootCAs")
	wrong.Cluster.Secret = "another"
	expectRefusal(t, wrong, ErrConfig, "Cluster.Secret")

	_ = servers[2].Close()
	misspelled, readLog := copyConfig(t, cfgs[2], "s-2")
	if dialOrStart(t, misspelled).Embedded() || !strings.Contains(readLog(), "missing=s2") {
		t.Errorf("a copy with a misspelled name has logged: %s", readLog())
	}
	misspelled.Dir = cfgs[2].Dir
	expectRefusal(t, misspelled, ErrDirMode, `belongs to the server "s2"`)

	_, _ = servers[0].Close(), servers[1].Close()
	startAll(t, cfgs) // All client ports change.
	if err := put(within(t, time.Minute), js, "1"); err != nil {
		t.Fatal(err)
	}
}

func TestClientCopyLogsInAsAUser(t *testing.T) {
	t.Parallel()
	cfgs := namedConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].Users = []User{{Name: "app", Password: "secret", Publish: []string{"s.>"}}}
	}
	startAll(t, cfgs)
	cfg, _ := copyConfig(t, cfgs[0], "")
	expectRefusal(t, cfg, nats.ErrAuthorization, "nats.UserInfo")
	if err := dialOrStart(t, cfg, nats.UserInfo("app", "secret")).SetUsers(cfg.Users); err != nil {
		t.Error(err)
	}
}

func TestSurplusServersWarn(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].Users = []User{{Name: "app", Password: "secret"}}
	}
	startAll(t, cfgs)
	login := nats.UserInfo("app", "secret")
	cfg, readLog := copyConfig(t, cfgs[0], "extra")
	cfg.Cluster.Addr = natstest.Addrs(t, 1)[0]
	if dialOrStart(t, cfg, login).Embedded() || !strings.Contains(readLog(), "CATGA_SERVERS") {
		t.Fatalf("a copy with a login has logged: %s", readLog())
	}
	s := dialOrStart(t, cfg)
	if !s.Embedded() || !strings.Contains(readLog(), "nats.UserInfo") {
		t.Fatalf("a copy without a login has logged: %s", readLog())
	}
	_ = s.Close()
	if !dialOrStart(t, cfg, login).Embedded() {
		t.Error("a surplus server has abandoned its directory")
	}
	cfg, readLog = copyConfig(t, cfgs[0], "started")
	cfg.Cluster.Addr = natstest.Addrs(t, 1)[0]
	if start(t, cfg, login); !strings.Contains(readLog(), "surplus") {
		t.Errorf("Start has logged: %s", readLog())
	}
}

func TestVoterWithoutANameDoesNotBecomeAClient(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	_ = startAll(t, cfgs)[0].Close()
	cfg := cfgs[0]
	cfg.Cluster.Peers = nil
	for i, addr := range cfgs[0].Cluster.Peers {
		cfg.Cluster.Peers = append(cfg.Cluster.Peers, fmt.Sprintf("s%d=%s", i, addr))
	}
	expectRefusal(t, cfg, ErrDirMode, "whose vote the cluster may need")
}

func TestFourthVoterWarnsWhileAServerIsDown(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	_ = startAll(t, cfgs)[2].Close()
	cfg, readLog := copyConfig(t, cfgs[0], "extra")
	cfg.Cluster.Addr = natstest.Addrs(t, 1)[0]
	if !dialOrStart(t, cfg).Embedded() || !strings.Contains(readLog(), "is surplus") {
		t.Errorf("the fourth voter has logged: %s", readLog())
	}
}
