package embedded

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// nameServer is a DNS server for one name with changing addresses, like a headless service.
type nameServer struct {
	conn net.PacketConn

	mu    sync.Mutex
	addrs []net.IP
	six   []net.IP
	asked int
}

// resolveWith starts a name server for the whole process.
func resolveWith(t *testing.T) *nameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &nameServer{conn: conn}
	var wg sync.WaitGroup
	wg.Go(n.serve)
	before := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	t.Cleanup(func() {
		net.DefaultResolver = before
		_ = conn.Close()
		wg.Wait()
	})
	return n
}

func (n *nameServer) set(addrs ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addrs, n.six = nil, nil
	for _, a := range addrs {
		if ip := net.ParseIP(a); ip.To4() != nil {
			n.addrs = append(n.addrs, ip.To4())
		} else {
			n.six = append(n.six, ip)
		}
	}
}

// serve answers each question (RFC 1035) with all addresses of its type.
func (n *nameServer) serve() {
	buf := make([]byte, 512)
	for {
		size, from, err := n.conn.ReadFrom(buf)
		if err != nil {
			return
		}
		const header, typeA, typeAAAA = 12, 1, 28
		end := header
		for end < size && buf[end] != 0 { // labels
			end += int(buf[end]) + 1
		}
		end += 5 // the end of the name, type and class
		if end > size {
			continue
		}
		n.mu.Lock()
		kind := binary.BigEndian.Uint16(buf[end-4:])
		addrs := map[uint16][]net.IP{typeA: n.addrs, typeAAAA: n.six}[kind]
		n.asked++
		n.mu.Unlock()
		answer := append([]byte(nil), buf[:end]...)
		binary.BigEndian.PutUint16(answer[2:], 0x8580) // an answer, with authority, no error
		binary.BigEndian.PutUint16(answer[6:], uint16(len(addrs)))
		binary.BigEndian.PutUint32(answer[8:], 0)
		for _, ip := range addrs {
			// The name of the question, its type, class IN, valid for 0 s, 4 or 16 bytes.
			answer = append(answer, 0xc0, header, 0, byte(kind), 0, 1, 0, 0, 0, 0, 0, byte(len(ip)))
			answer = append(answer, ip...)
		}
		_, _ = n.conn.WriteTo(answer, from)
	}
}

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
	dns := resolveWith(t)
	// The servers wait for the name, and then for the third address.
	started := make(chan []*Server)
	go func() { started <- startAll(t, cfgs[:3]) }()
	waits := func(what string) {
		t.Helper()
		dns.mu.Lock()
		before := dns.asked
		dns.mu.Unlock()
		natstest.Eventually(t, what, func() bool {
			dns.mu.Lock()
			defer dns.mu.Unlock()
			return dns.asked > before+6
		})
		select {
		case <-started:
			t.Fatal("servers are ready: ", what)
		default:
		}
	}
	waits("nobody behind the name")
	dns.set(addrs[:2]...)
	waits("two of three behind the name")
	dns.set(addrs[:3]...)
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
	dns.set(addrs[0], addrs[1], addrs[3])
	third := startAll(t, []Config{moved})[0]
	awaitReplicas(t, js, 3)
	// m1 is closed, and its address disappears from the name.
	if err := servers[0].Close(); err != nil {
		t.Fatal(err)
	}
	dns.set(addrs[1], addrs[3])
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
	dns := resolveWith(t)
	dns.set(append(addrs, "2001:db8::1", "2001:db8::2", "2001:db8::3")...) // nobody connects to the last ones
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
	dns := resolveWith(t)
	dns.set(addrs...)
	_, err := Start(within(t, time.Second), cfgs[0])
	if !errors.Is(err, ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) ||
		!strings.Contains(err.Error(), "nats.test.example resolves to 1 addresses (127.0.7.1), and there should be 3 servers: start them all") {
		t.Errorf("err %v", err)
	}
	dns.set()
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
	}
	dns := resolveWith(t)
	dns.set(addrs[:3]...)
	startAll(t, cfgs[:3])
	dns.set(addrs...)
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
	dns := resolveWith(t)
	for count, want := range map[int]bool{3: false, 10: true} {
		dns.set(addrs[:count]...)
		cfg, readLog := copyConfig(t, cfgs[0], "m1")
		must(must(cfg.validate()).describeServer().ResolveRoutes(within(t, time.Minute), false))
		if strings.Contains(readLog(), "stop the further copies") != want {
			t.Errorf("with %d addresses, the log is %q", count, readLog())
		}
	}
}
