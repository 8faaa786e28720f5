package embedded

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// routeFilter sits before the route ports of a cluster, and cuts new routes between the servers s1 and s2. Probes pass.
type routeFilter struct {
	isCutting  atomic.Bool
	sparesRaft bool
}

// install moves the route listener of a server to another loopback address, and takes its place.
func (f *routeFilter) install(t *testing.T, cfg *Config) {
	listener := must(net.Listen("tcp", cfg.Cluster.Addr))
	cfg.Cluster.Addr = strings.Replace(cfg.Cluster.Addr, "127.0.0.1", "127.0.0.2", 1)
	name, target := cfg.Name, cfg.Cluster.Addr

	var relays sync.WaitGroup
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { f.relay(conn, name, target) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		relays.Wait()
	})
}

func (f *routeFilter) relay(near net.Conn, name, target string) {
	defer near.Close()
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()

	go func() {
		_, _ = io.Copy(near, far)
		_ = near.Close()
	}()

	in := bufio.NewReader(near)
	for line := ""; !strings.HasPrefix(line, "INFO"); {
		line, err = in.ReadString('\n')
		if err != nil || f.cuts(name, line) {
			return
		}
		_, _ = io.WriteString(far, line)
	}
	_, _ = io.Copy(far, in)
}

// cuts judges a line of the handshake with the named server.
func (f *routeFilter) cuts(name, line string) bool {
	isAffected := strings.HasPrefix(line, "INFO") && name != "s0" && !strings.Contains(line, `"s0"`)
	isSpared := f.sparesRaft && strings.Contains(line, "route_account")
	return f.isCutting.Load() && isAffected && !isSpared
}

// stopAndCut starts a cluster in which s0 leads, stops s2, and keeps it from connecting to s1 again.
func (f *routeFilter) stopAndCut(t *testing.T) []Config {
	cfgs := configs(t, 3)
	for i, name := range []string{"s0", "s1", "s2"} {
		cfgs[i].Name = name
		cfgs[i].Addr = "127.0.0.1:0"
		f.install(t, &cfgs[i])
	}

	servers := startAll(t, cfgs)
	_ = servers[2].Close()
	f.isCutting.Store(true)

	sys := must(servers[0].inst.ConnectSystem(t.Context()))
	defer sys.Close()
	natstest.Eventually(t, "s0 leads", func() bool {
		if servers[1].inst.NATS.JetStreamIsLeader() {
			_, _ = sys.Request("$JS.API.META.LEADER.STEPDOWN", []byte(`{"placement": {"preferred": "s0"}}`), time.Second)
		}
		return servers[0].inst.NATS.JetStreamIsLeader()
	})
	return cfgs
}

func TestStartWaitsForTheRoutesOfClients(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	filter := &routeFilter{sparesRaft: true}
	cfgs := filter.stopAndCut(t)

	time.AfterFunc(4*time.Second, func() { filter.isCutting.Store(false) })
	startAll(t, cfgs[2:])
	if filter.isCutting.Load() {
		t.Error("Start() returned with only the route for Raft, want it to wait for the others")
	}
}

func TestMissingRouteCausesAWarningAndNoVacancy(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfgs := new(routeFilter).stopAndCut(t)

	returning, readLog := copyConfig(t, cfgs[2], "s2")
	returning.Dir = cfgs[2].Dir
	began := time.Now()
	dialOrStart(t, returning)
	if took := time.Since(began); took < routesTimeout || !strings.Contains(readLog(), "peers=s1") {
		t.Errorf("the start took %v, want at least %v and a warning about s1 in: %s", took, routesTimeout, readLog())
	}

	further, _ := copyConfig(t, cfgs[0], "s3")
	further.Cluster.Addr = natstest.Addrs(t, 1)[0]
	if !must(newClient(must(further.validate()), nil).awaitRole(t.Context())) {
		t.Error("the fourth copy would run a server, want a client")
	}
}
