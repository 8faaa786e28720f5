//go:build long

package topologies

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/internal/natstest"
)

const appAccount = "accounts { app { jetstream: enabled, users: [{user: app, password: app}] } }\nno_auth_user: app\n"

// site is a running topology. Its three servers with JetStream are the core.
type site struct {
	core       string // a URL that no fault affects
	edge       string // a URL through the topology
	far        string // the same, behind the links
	ca         string // the file of the servers' certificate, if they have TLS
	isTLSFirst bool
	link       []*natstest.Proxy // cutting them separates far from core
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func startServer(t *testing.T, config string) *server.Server {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "nats.conf")
	if err := os.WriteFile(file, []byte("listen: \"127.0.0.1:-1\"\n"+config), 0o600); err != nil {
		t.Fatal(err)
	}
	o := must(server.ProcessConfigFile(file))
	o.NoSigs, o.NoLog, o.StoreDir = true, true, dir
	s := must(server.NewServer(o))
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(20 * time.Second) {
		t.Fatalf("a server has not started:\n%s", config)
	}
	return s
}

// startCluster starts servers that have routes to each other. configure returns the rest of each one's configuration.
func startCluster(t *testing.T, name string, size int, configure func(i int) string) (all []*server.Server) {
	routes := natstest.Addrs(t, size)
	for i, route := range routes {
		all = append(all, startServer(t, fmt.Sprintf("server_name: %s%d\ncluster { name: %[1]s, listen: %[3]q, routes: [%s] }\n%s",
			name, i, route, quoteURLs("nats", routes), configure(i))))
	}
	return all
}

func startCore(t *testing.T, configure func(i int) string) []*server.Server {
	return startCluster(t, "core", 3, func(i int) string { return "jetstream { domain: hub, max_file_store: 1TB }\n" + configure(i) })
}

func awaitJetStream(t *testing.T, core []*server.Server) {
	natstest.Eventually(t, "JetStream has a leader", func() bool {
		return slices.ContainsFunc(core, func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == len(core) })
	})
}

func quoteURLs(scheme string, addrs []string) string {
	return `"` + scheme + "://" + strings.Join(addrs, `", "`+scheme+"://") + `"`
}

// addLinks puts a proxy in front of each address, and returns their addresses.
func (s *site) addLinks(t *testing.T, targets ...string) (addrs []string) {
	for _, target := range targets {
		p := natstest.NewProxy(t, "nats://"+target)
		s.link, addrs = append(s.link, p), append(addrs, strings.TrimPrefix(p.URL(), "nats://"))
	}
	return addrs
}

// startLeaves starts leaf nodes without JetStream. A single one has the given name, which may be empty.
func startLeaves(t *testing.T, name string, count int) (s site) {
	ports := natstest.Addrs(t, 3)
	links := s.addLinks(t, ports...)
	core := startCore(t, func(i int) string {
		return appAccount + fmt.Sprintf("leafnodes { listen: %q, advertise: %q }", ports[i], links[i])
	})
	awaitJetStream(t, core)
	config := strings.Replace(appAccount, "jetstream: enabled, ", "", 1) + "default_js_domain: { app: hub }\n" +
		fmt.Sprintf("leafnodes { remotes: [{account: app, urls: [%s]}] }\n", strings.ReplaceAll(quoteURLs("nats-leaf", links), "//", "//app:app@"))
	var leaves []*server.Server
	switch {
	case count > 1:
		leaves = startCluster(t, name, count, func(int) string { return config })
	case name != "":
		config += "server_name: " + name
		fallthrough
	default:
		leaves = append(leaves, startServer(t, config))
	}
	natstest.Eventually(t, "the leaf nodes are connected", func() bool {
		return !slices.ContainsFunc(leaves, func(leaf *server.Server) bool { return leaf.NumLeafNodes() == 0 })
	})
	s.core, s.edge, s.far = core[0].ClientURL(), leaves[0].ClientURL(), leaves[count-1].ClientURL()
	return s
}

// startSupercluster joins the core by gateways to a server without JetStream.
func startSupercluster(t *testing.T) (s site) {
	ports := natstest.Addrs(t, 4)
	links := s.addLinks(t, ports...)
	gateway := func(name string, i int) string {
		return appAccount + fmt.Sprintf("gateway { name: %s, listen: %q, advertise: %q, gateways: [{name: core, urls: [%s]}, {name: west, urls: [%s]}] }",
			name, ports[i], links[i], quoteURLs("nats", links[:3]), quoteURLs("nats", links[3:]))
	}
	core := startCore(t, func(i int) string { return gateway("core", i) })
	west := startServer(t, "server_name: west\naccounts { SYS {} }\n"+gateway("west", 3))
	awaitJetStream(t, core)
	natstest.Eventually(t, "the gateways are connected", func() bool { return west.NumOutboundGateways() == 1 })
	s.core, s.edge, s.far = core[0].ClientURL(), west.ClientURL(), west.ClientURL()
	return s
}

// startBalancer starts servers that advertise addresses at which nothing answers.
func startBalancer(t *testing.T) (s site) {
	silent := make([]string, 3)
	for i := range silent {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		t.Cleanup(func() { _ = l.Close() })
		silent[i] = l.Addr().String()
	}
	core := startCore(t, func(i int) string { return appAccount + fmt.Sprintf("client_advertise: %q", silent[i]) })
	awaitJetStream(t, core)
	s.core, s.edge = "nats://"+core[0].Addr().String(), natstest.NewProxy(t, "nats://"+core[1].Addr().String()).URL()
	s.far = "nats://" + s.addLinks(t, core[2].Addr().String())[0]
	return s
}

// startListeners starts servers that advertise only the links in front of them, so that a client cannot get around those.
func startListeners(t *testing.T, scheme string, configure func(addr, advertised string) string) (s site) {
	ports := natstest.Addrs(t, 3)
	links := s.addLinks(t, ports...)
	awaitJetStream(t, startCore(t, func(i int) string { return configure(ports[i], links[i]) }))
	s.core, s.edge, s.far = scheme+ports[0], scheme+ports[1], scheme+links[2]
	return s
}

func startWebSocket(t *testing.T) site {
	return startListeners(t, "ws://", func(addr, advertised string) string {
		return appAccount + fmt.Sprintf("websocket { listen: %q, advertise: %q, no_tls: true }", addr, advertised)
	})
}

func listenOn(addr, advertised string) string {
	return fmt.Sprintf("listen: %q\nclient_advertise: %q\n", addr, advertised)
}

func startTLS(t *testing.T, handshakesFirst bool) site {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	file := filepath.Join(t.TempDir(), "server.pem")
	err := os.WriteFile(file, slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
	), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	s := startListeners(t, "tls://", func(addr, advertised string) string {
		return appAccount + listenOn(addr, advertised) + fmt.Sprintf("tls { cert_file: %q, key_file: %[1]q, handshake_first: %t }", file, handshakesFirst)
	})
	s.ca = file
	s.isTLSFirst = handshakesFirst
	return s
}

// startAuthCallout starts servers whose callout admits every client to the account app.
func startAuthCallout(t *testing.T) site {
	issuer := must(nkeys.CreateAccount())
	s := startListeners(t, "nats://shop:secret@", func(addr, advertised string) string {
		return listenOn(addr, advertised) + "accounts { auth { users: [{user: auth, password: auth}] }, app { jetstream: enabled } }\n" +
			fmt.Sprintf("authorization { auth_callout { issuer: %q, account: auth, auth_users: [auth] } }", must(issuer.PublicKey()))
	})
	callout := natstest.Dial(t, strings.Replace(s.core, "shop:secret", "auth:auth", 1))
	must(callout.Subscribe(server.AuthCalloutSubject, func(m *nats.Msg) {
		request := must(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
		user, response := jwt.NewUserClaims(request.UserNkey), jwt.NewAuthorizationResponseClaims(request.UserNkey)
		user.Audience, response.Audience = "app", request.Server.ID
		response.Jwt = must(user.Encode(issuer))
		_ = m.Respond([]byte(must(response.Encode(issuer)))) // The client retries.
	}))
	natstest.Eventually(t, "every server reaches the callout", func() bool {
		return !slices.ContainsFunc([]string{s.edge, s.far}, func(url string) bool {
			nc, err := nats.Connect(url)
			nc.Close()
			return err != nil
		})
	})
	return s
}
