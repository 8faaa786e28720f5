package embedded

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/lifeline"
	"github.com/catga/catga-go/internal/natstest"
)

// expectAccount checks the account that a login leads to, which is empty for a refusal.
func expectAccount(t *testing.T, s *Server, login nats.Option, want string) {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), login, nats.IgnoreDiscoveredServers())
	if err != nil {
		if want != "" || !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("the login failed with %v, want the account %q", err, want)
		}
		return
	}
	defer nc.Close()

	if want == "" {
		t.Error("the login succeeded, want a refusal")
	} else if user, _ := access.DescribeUser(t.Context(), nc); user.Account != want {
		t.Errorf("the login leads to the account %q, want %q", user.Account, want)
	}
}

func TestOldTokenWorksUntilItIsUnset(t *testing.T) {
	natstest.Scenario(t)
	cfg, readLog := copyConfig(t, Config{Addr: "127.0.0.1:0", Token: "hunter-new", OldToken: "hunter-old"}, "a")
	s := start(t, cfg)
	expectAccount(t, s, nats.Token("hunter-new"), "$G")
	expectAccount(t, s, nats.Token("hunter-old"), "$G")
	expectAccount(t, s, nats.Token("hunter-"), "")
	expectAccount(t, s, nats.Token(""), "")
	_ = s.Close()

	cfg.OldToken = ""
	expectAccount(t, start(t, cfg), nats.Token("hunter-old"), "")
	if log := readLog(); strings.Contains(log, "hunter") {
		t.Errorf("the log contains a token: %s", log)
	}

	_, err := Config{Addr: "127.0.0.1:0", OldToken: "old"}.validate()
	wantError(t, err, ErrConfig, "OldToken needs Token")
}

func TestClusterWithTwoTokens(t *testing.T) {
	t.Parallel()
	cfgs := namedConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].Token = "new"
		cfgs[i].OldToken = "old"
		cfgs[i].Cluster.OperatorPassword = string(must(bcrypt.GenerateFromPassword([]byte("root"), bcrypt.MinCost)))
	}
	cfgs[0].Token = "old" // This server has not restarted yet.
	cfgs[0].OldToken = ""
	servers := startAll(t, cfgs)

	expectAccount(t, servers[1], nats.Token("old"), "$G")
	expectAccount(t, servers[1], nats.Token(""), "")
	expectAccount(t, servers[1], nats.UserInfo("operator", "root"), "$SYS")
	expectAccount(t, servers[1], nats.UserInfo("operator", "new"), "")
	expectAccount(t, servers[1], nats.UserInfo("operator", cfgs[1].Cluster.OperatorPassword), "")
	must(lifeline.Open(t.Context(), servers[0].Conn())).Abort()

	cfg, _ := copyConfig(t, cfgs[1], "client")
	cfg.Token = "unknown-to-all"
	js := replicated(t, dialOrStart(t, cfg).Conn())
	if err := put(within(t, time.Minute), js, "1"); err != nil {
		t.Errorf("a client with the old token cannot write: %v", err)
	}
}

// Package redis connects its clients in this way.
func TestClientWithAURLTriesTheOldTokenOnlyBesideTheNewOne(t *testing.T) {
	natstest.Scenario(t)
	url := start(t, Config{Addr: "127.0.0.1:0", Token: "old"}).ClientURL()
	cfg := Config{Token: "new", OldToken: "old"}

	_, err := DialOrStart(t.Context(), url, cfg, nats.Token("unrelated"))
	wantError(t, err, nats.ErrAuthorization, "check the login")

	client := must(DialOrStart(t.Context(), url, cfg, nats.Token("new")))
	defer client.Close()
	if _, err := client.Dial(t.Context()); err != nil {
		t.Errorf("Dial() = %v, want nil", err)
	}
}
