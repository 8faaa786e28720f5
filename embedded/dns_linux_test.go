package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natstest"
)

// peersName resolves to all servers, like a headless Service.
const peersName = "nats.test.example"

// behindOneName returns configurations of servers that know each other by one DNS name.
func behindOneName(t *testing.T, servers int) (cfgs []Config, addrs []string) {
	t.Helper()
	_, port, err := net.SplitHostPort(natstest.Addrs(t, 1)[0])
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	for i := range servers {
		ip := fmt.Sprint("127.0.7.", i+1)
		addrs = append(addrs, ip)
		cfgs = append(cfgs, Config{
			Dir: filepath.Join(root, fmt.Sprint("m", i+1)), Name: fmt.Sprint("m", i+1), Addr: ip + ":0",
			Cluster: Cluster{Name: "test", Secret: "s", Addr: net.JoinHostPort(ip, port), Peers: []string{"nats.test.example:" + port}},
		})
	}
	return cfgs, addrs
}

func TestPeersBehindOneName(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	cfgs, addrs := behindOneName(t, 4)
	dns := natstest.ReplaceDNS(t)
	// The servers wait for the name, and then for the third address.
	started := make(chan []*Server)
	go func() { started <- startAll(t, cfgs[:3]) }()
	waits := func(what string) {
		t.Helper()
		before := dns.Queries()
		natstest.Eventually(t, what, func() bool { return dns.Queries() > before+6 })
		select {
		case <-started:
			t.Fatal("servers are ready: ", what)
		default:
		}
	}
	waits("nobody behind the name")
	dns.Set(peersName, addrs[:2]...)
	waits("two of three behind the name")
	dns.Set(peersName, addrs[:3]...)
	servers := <-started
	js := replicated(t, servers[0].Conn())
	if err := put(within(t, 20*time.Second), js, "1"); err != nil {
		t.Fatal(err)
	}

	// m3 comes back at another address.
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	moved := cfgs[3]
	moved.Dir, moved.Name = cfgs[2].Dir, cfgs[2].Name
	dns.Set(peersName, addrs[0], addrs[1], addrs[3])
	third := startAll(t, []Config{moved})[0]
	awaitReplicas(t, js, 3)
	// m1 is closed, and its address disappears from the name.
	if err := servers[0].Close(); err != nil {
		t.Fatal(err)
	}
	dns.Set(peersName, addrs[1], addrs[3])
	js = jetStream(t, third.Conn())
	if err := put(within(t, 20*time.Second), js, "2"); err != nil {
		t.Fatal(err)
	}
	first := startAll(t, cfgs[:1])[0] // it was in the cluster, so two addresses are enough
	awaitReplicas(t, js, 3)
	if n := messages(t, first.Conn()); n != 2 {
		t.Errorf("%d messages", n)
	}
}

// nats-server takes the number of routes for that of the servers. With one for IPv4 and one for IPv6, three servers would
// wait for a majority of six.
func TestPeersWithTwoAddressesEach(t *testing.T) {
	natstest.Scenario(t)
	cfgs, addrs := behindOneName(t, 3)
	dns := natstest.ReplaceDNS(t)
	dns.Set(peersName, append(addrs, "2001:db8::1", "2001:db8::2", "2001:db8::3")...) // nobody connects to the last ones
	set, err := cfgs[0].validate()
	if err != nil {
		t.Fatal(err)
	}
	if routes, err := set.describeServer().ResolveRoutes(within(t, 10*time.Second), false); err != nil || len(routes) != 3 {
		t.Errorf("%v, %v", routes, err)
	}
}

func TestNameOfPeersHasTooFewAddresses(t *testing.T) {
	natstest.Scenario(t)
	cfgs, addrs := behindOneName(t, 1)
	dns := natstest.ReplaceDNS(t)
	dns.Set(peersName, addrs...)
	_, err := Start(within(t, time.Second), cfgs[0])
	if !errors.Is(err, ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) ||
		!strings.Contains(err.Error(), "nats.test.example resolves to 1 addresses (127.0.7.1), and there should be 3 servers: start them all") {
		t.Errorf("err %v", err)
	}
	dns.Set(peersName)
	_, err = Start(within(t, time.Second), cfgs[0])
	if !errors.Is(err, ErrNotReady) || !strings.Contains(err.Error(), "no such host") {
		t.Errorf("err %v", err)
	}
}

func TestFurtherCopyBehindOneNameIsAClient(t *testing.T) {
	natstest.Scenario(t)
	cfgs, addrs := behindOneName(t, 5)
	for i := range cfgs {
		cfgs[i].Addr = "nats.test.example:0" // A server does not advertise a literal loopback address to such peers.
		cfgs[i].AllowAnonymous = true
	}
	dns := natstest.ReplaceDNS(t)
	dns.Set(peersName, addrs[:3]...)
	startAll(t, cfgs[:3])
	dns.Set(peersName, addrs...)
	client := dialOrStart(t, cfgs[3])
	if client.Embedded() {
		t.Fatal("a fourth copy runs a server")
	}
	replicated(t, client.Conn())
	cfgs[4].Cluster.Servers = 4
	if !dialOrStart(t, cfgs[4]).Embedded() {
		t.Error("Servers does not add a server")
	}
}

func TestEmptyServerWarnsOfExtraAddresses(t *testing.T) {
	natstest.Scenario(t)
	cfgs, addrs := behindOneName(t, 10)
	dns := natstest.ReplaceDNS(t)
	for count, want := range map[int]bool{3: false, 10: true} {
		dns.Set(peersName, addrs[:count]...)
		cfg, readLog := copyConfig(t, cfgs[0], "m1")
		must(must(cfg.validate()).describeServer().ResolveRoutes(within(t, time.Minute), false))
		if strings.Contains(readLog(), "stop the further copies") != want {
			t.Errorf("with %d addresses, the log is %q", count, readLog())
		}
	}
}

// withHostNames returns the configurations of three servers that list each other by host name.
func withHostNames(t *testing.T, dns *natstest.NameServer) []Config {
	t.Helper()
	cfgs := configs(t, 3)
	var peers []string
	for i, cfg := range cfgs {
		host := fmt.Sprintf("host%d.test.example", i)
		dns.Set(host, "127.0.0.1")
		peers = append(peers, strings.Replace(cfg.Cluster.Addr, "127.0.0.1", host, 1))
		cfgs[i].Addr = host + ":0"
	}

	for i := range cfgs {
		cfgs[i].Cluster.Peers = peers
		cfgs[i].Cluster.Secret = "s"
		cfgs[i].Token = "t"
	}
	return cfgs
}

func TestLookupTimeoutMakesNoVoter(t *testing.T) {
	natstest.Scenario(t)
	dns := natstest.ReplaceDNS(t)
	cfgs := withHostNames(t, dns)
	startAll(t, cfgs)

	cfg, _ := copyConfig(t, cfgs[0], "extra")
	cfg.Cluster.Addr = natstest.Addrs(t, 1)[0]
	dns.SetLoss(1)
	recovery := time.AfterFunc(3*time.Second, func() { dns.SetLoss(0) })
	defer recovery.Stop()

	if dialOrStart(t, cfg).Embedded() {
		t.Error("the fourth copy runs a server, want a client")
	}
}

func TestListedCopyDoesNotWaitForOtherNames(t *testing.T) {
	natstest.Scenario(t)
	dns := natstest.ReplaceDNS(t)
	cfg := withHostNames(t, dns)[0]
	cfg.Cluster.Peers[0] = cfg.Cluster.Addr
	dns.SetLoss(1)

	isFurther, err := newClient(must(cfg.validate()), nil).awaitRole(within(t, time.Minute))
	if isFurther || err != nil {
		t.Errorf("awaitRole() = %v, %v, want the role of a server", isFurther, err)
	}
}

func TestRoutesAndProbesWorkWhileDNSIsDown(t *testing.T) {
	natstest.Scenario(t)
	dns := natstest.ReplaceDNS(t)
	own := startAll(t, withHostNames(t, dns))[0].inst
	dns.SetLoss(1)

	natstest.Eventually(t, "the peers answer probes", func() bool { return peering.HasWritableQuorum(t.Context(), own.Spec, 2) })

	rejoin := must(own.Isolator.Begin(own.NATS, nil, "test", own.Go))
	natstest.Eventually(t, "the routes are closed", func() bool { return own.NATS.NumRoutes() == 0 })
	rejoin()
	natstest.Eventually(t, "the routes are back", func() bool { return own.CountServers() == 3 })
}

// The host names make the addresses public, although they resolve to loopback.
func TestAnonymousClusterGetsATokenInARollingRestart(t *testing.T) {
	natstest.Scenario(t)
	cfgs := withHostNames(t, natstest.ReplaceDNS(t))
	for i := range cfgs {
		cfgs[i].Token = ""
	}
	_, err := Start(t.Context(), cfgs[0])
	wantError(t, err, ErrConfig, "needs a login")

	for i := range cfgs {
		cfgs[i].AllowAnonymous = true
	}
	servers := startAll(t, cfgs)
	replicated(t, servers[0].Conn())

	for i := range cfgs {
		expectAccount(t, servers[i], nats.Token(""), "$G")
		must(0, servers[i].Close())

		cfgs[i].Token = "first"
		servers[i] = start(t, cfgs[i])
		expectAccount(t, servers[i], nats.Token(""), "")
		expectAccount(t, servers[i], nats.Token("first"), "$G")

		if err := put(within(t, time.Minute), jetStream(t, servers[i].Conn()), fmt.Sprint(i)); err != nil {
			t.Fatalf("after server %d got the token, a write fails: %v", i, err)
		}
	}
}
