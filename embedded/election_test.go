package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// timedServer is a server in a process of its own, because the timers are process-wide. It prints its log and its timeout.
type timedServer struct {
	Variables []string
	IsSecond  bool // Another server runs in the process already.
}

func runTimedServer(spec timedServer) error {
	ctx := context.Background()
	if spec.IsSecond {
		defer must(Start(ctx, Config{})).Close()
	}
	cfg := must(ConfigFromEnv(spec.Variables...))
	cfg.Log = slog.New(slog.NewTextHandler(os.Stdout, nil))
	s := must(Start(ctx, cfg))
	fmt.Println("timeout", wire.ElectionTimeoutOf(must(access.ReadPermissions(ctx, s.Conn())).ServerMetadata))
	natstest.AwaitEndOfInput()
	return s.Close()
}

type timedCluster struct {
	t         *testing.T
	cfgs      []Config
	processes [3]*natstest.Child
	isSecond  bool
}

func (c *timedCluster) launch(timeout string, which ...int) {
	for _, i := range which {
		cfg := c.cfgs[i]
		c.processes[i] = natstest.Spawn(c.t, natstest.Role(timedServer{IsSecond: c.isSecond, Variables: []string{
			fmt.Sprint("CATGA_NAME=m", i), "CATGA_DIR=" + cfg.Dir, "CATGA_ADDR=", "CATGA_PEER_ADDR=" + cfg.Cluster.Addr,
			"CATGA_PEERS=" + strings.Join(cfg.Cluster.Peers, ","), "CATGA_ELECTION_TIMEOUT=" + timeout,
		}}))
	}
}

func (c *timedCluster) want(step, timeout string, which ...int) {
	c.t.Helper()
	for _, i := range which {
		if got := c.processes[i].Await("timeout "); got != timeout {
			c.t.Fatalf("%s: server %d has %s, want %s; its log: %q", step, i, got, timeout, c.processes[i].Unread())
		}
	}
}

func (c *timedCluster) stop(which ...int) {
	for _, i := range which {
		c.processes[i].CloseInput()
		must(0, c.processes[i].Wait())
	}
}

// A cluster that was created with the stock timers has the same directories as one of an earlier release.
func TestServersFollowTheTimersOfTheirCluster(t *testing.T) {
	natstest.Slow(t)
	for first, want := range map[string]string{"": "1.5s", "1s": "1s", "3s": "3s", "4s": "4s"} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			c := &timedCluster{t: t, cfgs: configs(t, 3)}
			c.launch(first, 0, 1, 2)
			c.want("first start", want, 0, 1, 2)

			c.stop(0)
			must(0, os.RemoveAll(c.cfgs[0].Dir))
			c.launch("", 0)
			c.want("replacement", want, 0)

			c.stop(0, 1, 2)
			must(0, os.RemoveAll(c.cfgs[1].Dir))
			c.launch("", 1)
			natstest.Eventually(t, "the empty server runs", func() bool {
				conn, err := net.Dial("tcp", c.cfgs[1].Cluster.Addr)
				return err == nil && conn.Close() == nil
			})
			c.launch("", 0, 2)
			c.want("replacement before a restart of the others", want, 0, 1, 2)

			c.stop(2)
			c.launch("2s", 2)
			c.want("configured", "2s", 2)
		})
	}
}

func TestNewClusterHasFastFailoverUnlessAServerRuns(t *testing.T) {
	for want, lines := range map[string]int{"1.5s": 0, "4s": 1} {
		t.Run(want, func(t *testing.T) {
			c := &timedCluster{t: t, cfgs: configs(t, 3), isSecond: lines > 0}
			c.launch("", 0)
			natstest.Eventually(t, "the first server has chosen", func() bool {
				_, err := os.Stat(c.cfgs[0].Dir + "/catga.identity")
				return err == nil
			})
			c.isSecond = false
			c.launch("", 1, 2)
			c.want("first start", want, 0, 1, 2)
			if log := fmt.Sprint(c.processes[0].Unread()); strings.Count(log, "cannot set the election timeout") != lines {
				t.Errorf("want %d lines about the timeout in %s", lines, log)
			}
		})
	}
}

func TestElectionTimeoutOutOfRange(t *testing.T) {
	cfg := configs(t, 3)[0]
	cfg.Cluster.ElectionTimeout = time.Millisecond
	if _, err := Start(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "use 500ms to 4s") {
		t.Error(err)
	}
}

func TestRestrictedUserLearnsThatTheServerIsEmbedded(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, Config{Addr: "127.0.0.1:0", Users: []User{{Name: "app", Password: "open", Publish: []string{"$JS.API.>"}}}})
	nc := natstest.Dial(t, strings.Replace(s.ClientURL(), "//", "//app:open@", 1))
	if user, err := access.ReadPermissions(t.Context(), nc); !wire.IsEmbeddedServer(user.ServerMetadata) {
		t.Errorf("got the metadata %v and the error %v", user.ServerMetadata, err)
	}
}

func TestTentativeTimersAreReviewedAfterACrash(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := &timedCluster{t: t, cfgs: configs(t, 3)}
	for i := range c.cfgs {
		c.cfgs[i].Name, c.cfgs[i].Cluster.Name = fmt.Sprint("m", i), "catga"
	}
	servers := startAll(t, c.cfgs)
	replicated(t, servers[0].Conn())
	dir := &datadir.Dir{Path: c.cfgs[0].Dir}
	natstest.Eventually(t, "the server has the stream", dir.HasStreams)
	for _, s := range servers {
		must(0, s.Close())
	}
	must(0, errors.Join(dir.MarkTentativeTimers(true), dir.RecordElectionTimeout(time.Second)))
	c.launch("4s", 1, 2)
	c.launch("", 0)
	c.want("restart", "4s", 0)
	if dir.HasTentativeTimers() || must(dir.ElectionTimeout()) != wire.StockElectionTimeout {
		t.Error("the directory has kept the guess")
	}
}

func TestRemovingTheSettingKeepsTheTimeout(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := &timedCluster{t: t, cfgs: configs(t, 3)}
	c.launch("2s", 0, 1, 2)
	c.want("configured", "2s", 0, 1, 2)
	c.stop(0)
	c.launch("", 0)
	c.want("no longer configured", "2s", 0)
}

func TestRestrictedUserCanPingTheServers(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, Config{Addr: "127.0.0.1:0", Users: []User{{Name: "app", Password: "open", Publish: []string{"$JS.API.>"}}}})
	nc := natstest.Dial(t, strings.Replace(s.ClientURL(), "//", "//app:open@", 1))
	if _, err := nc.Request(wire.PingServersSubject, []byte(wire.PingServersRequest), 10*time.Second); err != nil {
		t.Error(err, nc.LastError())
	}
}

func TestChooseAmongPeers(t *testing.T) {
	const guess = defaultElectionTimeout
	for _, c := range []struct {
		own, want time.Duration
		peers     []time.Duration
	}{
		{own: time.Second, want: time.Second},
		{own: guess, want: guess, peers: []time.Duration{guess, guess}},
		{own: guess, want: time.Second, peers: []time.Duration{guess, time.Second}},
		{own: guess, want: 3 * time.Second, peers: []time.Duration{3 * time.Second, time.Second}},
		{own: time.Second, want: guess, peers: []time.Duration{guess, guess}},
	} {
		if got := chooseAmongPeers(c.own, c.peers); got != c.want {
			t.Errorf("chooseAmongPeers(%v, %v) = %v, want %v", c.own, c.peers, got, c.want)
		}
	}
}
