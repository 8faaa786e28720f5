package embedded

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// authority issues certificates.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a := &authority{key: newKey(t), pool: x509.NewCertPool()}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	a.pool.AddCert(a.cert)
	return a
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// issue returns a certificate for servers and clients at 127.0.0.1.
func (a *authority) issue(t testing.TB) tls.Certificate {
	t.Helper()
	key := newKey(t)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// both returns a configuration for servers and clients that trusts only a.
func (a *authority) both(t testing.TB) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{a.issue(t)}, RootCAs: a.pool, ClientCAs: a.pool, MinVersion: tls.VersionTLS12,
	}
}

func TestClusterOverTLS(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	trusted := newAuthority(t)
	for i := range cfgs {
		secure := trusted.both(t)
		if i == 0 { // as in docs/operations.md
			own := secure.Certificates[0]
			secure.Certificates = nil
			secure.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &own, nil }
			secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
		}
		cfgs[i].Cluster.TLS, cfgs[i].Cluster.Secret = secure, "between-us"
		cfgs[i].TLS, cfgs[i].Token = trusted.both(t), "open"
	}
	servers := startAll(t, cfgs)
	js := replicated(t, servers[0].Conn())
	if err := put(within(t, 20*time.Second), js, "1"); err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
		nc := natstest.Dial(t, s.ClientURL(), nats.Token("open"), nats.Secure(&tls.Config{RootCAs: trusted.pool, MinVersion: tls.VersionTLS12}))
		if n := messages(t, nc); n != 1 {
			t.Errorf("%d messages", n)
		}
	}
	// The port for servers needs a certificate of the authority.
	addr := cfgs[0].Cluster.Addr
	for name, c := range map[string]struct {
		show []tls.Certificate
		ok   bool
	}{"none": {nil, false}, "a stranger's": {[]tls.Certificate{newAuthority(t).issue(t)}, false}, "one of theirs": {[]tls.Certificate{trusted.issue(t)}, true}} {
		if err := greet(t, addr, &tls.Config{Certificates: c.show, RootCAs: trusted.pool, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}); (err == nil) != c.ok {
			t.Errorf("certificate: %s: %v", name, err)
		}
	}
	if cfgs[0].Cluster.TLS.ClientAuth != tls.NoClientCert {
		t.Error("the configuration of the caller was changed")
	}
}

// greet connects to the port for servers and waits for the greeting.
func greet(t *testing.T, addr string, cfg *tls.Config) error {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	secure := tls.Client(conn, cfg)
	if err := secure.HandshakeContext(t.Context()); err != nil {
		return err
	}
	// With TLS 1.3, the server refuses a certificate after the handshake.
	_, err = secure.Read(make([]byte, 1))
	return err
}

func TestServersWithoutASecretJoinOnLoopbackOnly(t *testing.T) {
	trusted := newAuthority(t)
	public := trusted.both(t)
	public.ClientCAs = nil
	for name, c := range map[string]struct {
		edit func(*Cluster)
		want string
	}{
		"neither secret nor TLS":        {func(*Cluster) {}, "set Secret"},
		"secret":                        {func(c *Cluster) { c.Secret = "s" }, ""},
		"TLS":                           {func(c *Cluster) { c.TLS = trusted.both(t) }, ""},
		"TLS that trusts any authority": {func(c *Cluster) { c.TLS = public; c.Secret = "s" }, "set ClientCAs"},
		"loopback":                      {func(c *Cluster) { c.Addr, c.Peers = "127.0.0.1:1", []string{"127.0.0.1:1", "localhost:2", "[::1]:3"} }, ""},
		"loopback with other peers":     {func(c *Cluster) { c.Addr = "127.0.0.1:1" }, "set Secret"},
	} {
		cluster := Cluster{Name: "shop", Addr: ":1", Peers: []string{"a:1", "b:1", "c:1"}}
		c.edit(&cluster)
		_, err := Config{Dir: t.TempDir(), Cluster: cluster}.validate()
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestServerWithAnUnknownCertificate(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	trusted, strange := newAuthority(t), newAuthority(t)
	for i := range cfgs {
		cfgs[i].Cluster.TLS = trusted.both(t)
	}
	cfgs[2].Cluster.TLS = strange.both(t)
	startFails(t, cfgs, "certificate")
}

// save writes a certificate and its key as files.
func save(t *testing.T, c tls.Certificate, certFile, keyFile string) {
	t.Helper()
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: c.Certificate[0]}, keyFile: {Type: "PRIVATE KEY", Bytes: key}} {
		if err := os.WriteFile(name, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Servers and clients read renewed certificates without a restart, as Config.TLS describes. One without a certificate stays
// out.
func TestRenewedCertificates(t *testing.T) {
	natstest.Scenario(t)
	trusted := newAuthority(t)
	dir := t.TempDir()
	ca, certFile, keyFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: trusted.cert.Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	save(t, trusted.issue(t), certFile, keyFile)
	s := start(t, Config{Addr: "127.0.0.1:0", TLS: &tls.Config{
		MinVersion: tls.VersionTLS13, ClientCAs: trusted.pool, ClientAuth: tls.RequireAndVerifyClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			c, err := tls.LoadX509KeyPair(certFile, keyFile)
			return &c, err
		},
	}})
	if nc, err := nats.Connect(s.ClientURL(), nats.RootCAs(ca)); err == nil {
		nc.Close()
		t.Error("a client without a certificate is accepted")
	}
	serial := func(nc *nats.Conn) string {
		state, err := nc.TLSConnectionState()
		if err != nil {
			t.Fatal(err)
		}
		return string(state.PeerCertificates[0].Signature)
	}
	again := make(chan struct{}, 1)
	nc := natstest.Dial(t, s.ClientURL(), nats.RootCAs(ca), nats.ClientCert(certFile, keyFile), nats.ReconnectHandler(func(*nats.Conn) { again <- struct{}{} }))
	before := serial(nc)
	save(t, trusted.issue(t), certFile, keyFile)
	if err := nc.ForceReconnect(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-again:
	case <-within(t, 10*time.Second).Done():
		t.Fatal("the client does not come back")
	}
	if serial(nc) == before {
		t.Error("the server shows its old certificate")
	}
}
