//go:build long

package story

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// A setup provides the copies of the service with NATS.
type setup struct {
	// configure returns the flags and the environment of a copy.
	configure func(index int) (serviceSpec, []string)

	// The ordinary week uses the following fields.

	// monitorURLs are the monitoring endpoints of the servers.
	monitorURLs []string

	stopServer, startServer func(*fleet)

	// These are the incidents that cannot be avoided. A server that stops can lose the acknowledgments in transit.
	effectsOfCopyStop, effectsOfServerStop, effectsOfServerStart []incidentPattern

	// The comparison uses the following fields.

	copies int
	// effectOfStop is what else happens when a copy stops.
	effectOfStop circumstances
	// disruptNATS causes elections or a restart. It is nil if NATS cannot fail without the service.
	disruptNATS func()
}

// nodeID names the first three copies. Those that an autoscaler adds are anonymous.
func nodeID(index int) string {
	if index >= 3 {
		return ""
	}
	return fmt.Sprint("shop-", index)
}

func hostName(server int) string { return fmt.Sprintf("host%d.shop.test", server) }

// byName replaces the IP address in the address or URL of a server with its host name.
func byName(server int, addr string) string {
	return strings.Replace(addr, "127.0.0.1", hostName(server), 1)
}

// embedServersWithTLS makes the first three copies run the servers. All further copies become their clients.
func embedServersWithTLS(t *testing.T) setup {
	spec := serviceSpec{Certificate: createCertificate(t)}
	dir := t.TempDir()
	clients := natstest.Addrs(t, 3)
	routes := natstest.Addrs(t, 3)
	monitors := natstest.Addrs(t, 3)
	common := []string{
		fmt.Sprintf("CATGA_PEERS=shop-0=%s,shop-1=%s,shop-2=%s", byName(0, routes[0]), byName(1, routes[1]), byName(2, routes[2])),
		"CATGA_TOKEN=a-token",
	}
	return setup{
		configure: func(i int) (serviceSpec, []string) {
			if nodeID(i) == "" {
				return spec, common
			}
			return spec, slices.Concat(common, []string{ // These differ only because the copies share a machine.
				"CATGA_DIR=" + filepath.Join(dir, nodeID(i)),
				"CATGA_ADDR=" + byName(i, clients[i]),
				"CATGA_PEER_ADDR=" + routes[i],
				"CATGA_MONITOR=" + monitors[i],
			})
		},
		monitorURLs: []string{"http://" + monitors[0], "http://" + monitors[1], "http://" + monitors[2]},
		// The server takes its copy of the service with it.
		stopServer:           func(f *fleet) { f.stop(0) },
		startServer:          func(f *fleet) { f.start(0) },
		effectsOfCopyStop:    []incidentPattern{newConnection, taskMoved, leaderMoved, reconnect, redelivery},
		effectsOfServerStop:  []incidentPattern{newConnection, taskMoved, leaderMoved, redelivery},
		effectsOfServerStart: []incidentPattern{newConnection, taskMoved},
	}
}

// startServersBehindBalancer starts servers without accounts, which the service reaches through one address.
func startServersBehindBalancer(t *testing.T) setup {
	servers := natstest.StartCluster(t, 3)
	url := startBalancer(t, servers.Servers)
	return newSeparateSetup(t, servers, func(int) (serviceSpec, []string) {
		return serviceSpec{}, []string{"NATS_URL=" + byName(0, url)}
	})
}

// startServersWithJWT starts servers that require mutual TLS and a JWT with the generated permissions.
func startServersWithJWT(t *testing.T) setup {
	certificate := createCertificate(t)
	secure := fmt.Sprintf("tls { cert_file: %q, key_file: %[1]q, ca_file: %[1]q, verify: true }", certificate)
	operator, credentials := createOperator(t, nodeID(0), nodeID(1), nodeID(2), "")
	servers := natstest.StartCluster(t, 3,
		natstest.ConfigText(operator),
		natstest.ConfigText(secure),
		natstest.ConfigText("cluster { "+secure+" }"))

	var urls []string
	for i, server := range servers.Servers {
		urls = append(urls, byName(i, strings.Replace(server.URL(), "nats://", "tls://", 1)))
	}
	return newSeparateSetup(t, servers, func(i int) (serviceSpec, []string) {
		spec := serviceSpec{Certificate: certificate, Credentials: credentials[nodeID(i)]}
		return spec, []string{"NATS_URL=" + strings.Join(urls, ",")}
	})
}

// newSeparateSetup maintains the server with the most clients, in the way that docs/upgrading.md prescribes.
func newSeparateSetup(t *testing.T, servers *natstest.Cluster, configure func(int) (serviceSpec, []string)) setup {
	busiest := servers.Servers[0]
	s := setup{
		configure: configure,
		stopServer: func(*fleet) {
			for _, server := range servers.Servers {
				if must(readVarz(server.MonitorURL())).Connections > must(readVarz(busiest.MonitorURL())).Connections {
					busiest = server
				}
			}
			busiest.LameDuck()
			natstest.Eventually(t, "the server exits", func() bool { return strings.Contains(busiest.Log(), "Server Exiting") })
		},
		startServer:         func(*fleet) { busiest.Restart(t) },
		effectsOfCopyStop:   []incidentPattern{newConnection, taskMoved, leaderMoved},
		effectsOfServerStop: []incidentPattern{newConnection, reconnect, redelivery},
	}
	for _, server := range servers.Servers {
		s.monitorURLs = append(s.monitorURLs, server.MonitorURL())
	}
	return s
}

// startBalancer starts a round-robin TCP load balancer that skips the servers that are down, and returns its URL.
func startBalancer(t *testing.T, servers []*natstest.Server) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	turn := 0
	dialNext := func() (conn net.Conn, err error) {
		for range servers {
			turn++
			conn, err = net.Dial("tcp", strings.TrimPrefix(servers[turn%len(servers)].URL(), "nats://"))
			if err == nil {
				break
			}
		}
		return conn, err
	}
	forward := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src)
		_ = dst.Close()
	}
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := dialNext()
			if err != nil {
				_ = client.Close()
				continue
			}
			running.Go(func() { forward(client, server) })
			running.Go(func() { forward(server, client) })
		}
	})
	return "nats://" + listener.Addr().String()
}

func embedOneServer(t *testing.T) setup {
	env := []string{"CATGA_DIR=" + t.TempDir(), "CATGA_ADDR=" + natstest.Addrs(t, 1)[0]}
	return setup{copies: 1, configure: func(int) (serviceSpec, []string) { return serviceSpec{}, env }}
}

func embedThreeServers(t *testing.T) setup {
	const token = "a-token"
	dir := t.TempDir()
	clients := natstest.Addrs(t, 3)
	routes := natstest.Addrs(t, 3)

	s := setup{
		copies:       3,
		effectOfStop: natsFails,
		disruptNATS:  func() { deposeStreamLeaders(t, "nats://"+token+"@"+clients[0]) },
	}
	s.configure = func(i int) (serviceSpec, []string) {
		return serviceSpec{}, []string{
			"CATGA_DIR=" + filepath.Join(dir, nodeID(i)),
			"CATGA_ADDR=" + clients[i],
			"CATGA_PEER_ADDR=" + routes[i],
			fmt.Sprintf("CATGA_PEERS=shop-0=%s,shop-1=%s,shop-2=%s", routes[0], routes[1], routes[2]),
			"CATGA_TOKEN=" + token,
			// With the defaults, a busy disk or CPU would cause elections of its own.
			"CATGA_SYNC_EVERY=2m",
			"CATGA_ELECTION_TIMEOUT=4s",
		}
	}
	return s
}

func deposeStreamLeaders(t *testing.T, url string) {
	nc := natstest.Dial(t, url)
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}

	var streams []string
	natstest.Eventually(t, "NATS lists its streams", func() bool {
		streams = nil
		lister := js.StreamNames(t.Context())
		for name := range lister.Name() {
			streams = append(streams, name)
		}
		return lister.Err() == nil && len(streams) > 0
	})

	for _, stream := range streams {
		natstest.Eventually(t, "the leader of "+stream+" steps down", func() bool {
			reply, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, nil, 5*time.Second)
			return err == nil && bytes.Contains(reply.Data, []byte(`"success":true`))
		})
	}
}

func startStockServer(t *testing.T) setup {
	server := natstest.Start(t, natstest.Account())
	env := []string{"NATS_URL=" + server.URL()}
	return setup{
		copies:    3,
		configure: func(int) (serviceSpec, []string) { return serviceSpec{}, env },
		disruptNATS: func() {
			server.Stop(t)
			server.Restart(t)
		},
	}
}
