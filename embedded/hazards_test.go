package embedded

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// expectServerRefusal checks that a client accepts cfg, and that a server refuses it with want, unless that is empty.
func expectServerRefusal(t *testing.T, cfg Config, want string) {
	t.Helper()
	if _, err := cfg.validate(); err != nil {
		t.Errorf("validate() = %v, want nil for a client", err)
	}

	_, err := cfg.validateServer()
	switch {
	case want == "" && err != nil:
		t.Errorf("validateServer() = %v, want nil", err)
	case want == "":
	case !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want):
		t.Errorf("validateServer() = %v, want ErrConfig with %q", err, want)
	case strings.Contains(strings.ToLower(err.Error()), "hunter2"):
		t.Errorf("validateServer() = %v, want no secret in the message", err)
	}
}

func remoteCluster(edit func(*Cluster)) Config {
	cluster := Cluster{Name: "shop", Addr: ":1", Peers: []string{"a:1", "b:1", "c:1"}, Secret: "s"}
	edit(&cluster)
	return Config{Dir: "d", Cluster: cluster}
}

func TestPublicAddressNeedsALogin(t *testing.T) {
	withClientAuth := func(auth tls.ClientAuthType, authorities *x509.CertPool) Config {
		return Config{Addr: ":4222", TLS: &tls.Config{Certificates: make([]tls.Certificate, 1), ClientAuth: auth, ClientCAs: authorities}}
	}
	const refusal = "set AllowAnonymous (CATGA_ALLOW_ANONYMOUS=true)"

	for name, c := range map[string]struct {
		cfg  Config
		want string
	}{
		"all interfaces":            {Config{Addr: ":4222"}, refusal},
		"all interfaces of IPv6":    {Config{Addr: "[::]:4222"}, refusal},
		"one interface":             {Config{Addr: "192.0.2.1:4222"}, refusal},
		"a host name":               {Config{Addr: "host1:4222"}, refusal},
		"TLS alone":                 {withClientAuth(tls.NoClientCert, nil), refusal},
		"an optional certificate":   {withClientAuth(tls.VerifyClientCertIfGiven, x509.NewCertPool()), refusal},
		"any public authority":      {withClientAuth(tls.RequireAndVerifyClientCert, nil), refusal},
		"mutual TLS":                {withClientAuth(tls.RequireAndVerifyClientCert, x509.NewCertPool()), ""},
		"a token":                   {Config{Addr: ":4222", Token: "t"}, ""},
		"users":                     {Config{Addr: ":4222", Users: []User{{Name: "u", Password: "p"}}}, ""},
		"AllowAnonymous":            {Config{Addr: ":4222", AllowAnonymous: true}, ""},
		"loopback":                  {Config{Addr: "127.0.0.1:4222"}, ""},
		"loopback of IPv6":          {Config{Addr: "[::1]:4222"}, ""},
		"localhost":                 {Config{Addr: "localhost:4222"}, ""},
		"a cluster without clients": {remoteCluster(func(*Cluster) {}), ""},
	} {
		t.Run(name, func(t *testing.T) { expectServerRefusal(t, c.cfg, c.want) })
	}
}

func TestUnexpandedSecretIsRefused(t *testing.T) {
	for secret, isRefused := range map[string]bool{
		"${HUNTER2}": true, `"${HUNTER2}"`: true, "${KEY-hunter2}": true, "$(HUNTER2)": true, "$HUNTER2": true,
		"hunter2": false, `"hunter2"`: false, "'hunter2'": false, "pa$$hunter2": false, "$2a$11$hunter2": false,
		"$hunter2": false, "hunter2${A}": false,
	} {
		for field, cfg := range map[string]Config{
			"(CATGA_TOKEN)":             {Addr: "127.0.0.1:0", Token: secret},
			"(CATGA_ENCRYPTION_KEY)":    {Dir: "d", EncryptionKey: secret},
			"(CATGA_SECRET)":            remoteCluster(func(c *Cluster) { c.Secret = secret }),
			"(CATGA_OPERATOR_PASSWORD)": remoteCluster(func(c *Cluster) { c.OperatorPassword = secret }),
			"Users[0]":                  {Addr: "127.0.0.1:0", Users: []User{{Name: "u", Password: secret}}},
		} {
			want := ""
			if isRefused {
				want = field + " is an unexpanded variable"
			}
			t.Run(field+secret, func(t *testing.T) { expectServerRefusal(t, cfg, want) })
		}
	}
}

// A server that has run with such a value needs it once more, to correct it without an outage or a loss.
func TestOldSecretsMayBeUnexpanded(t *testing.T) {
	expectServerRefusal(t, Config{
		Addr: ":4222", Token: "t", OldToken: "${TOKEN}",
		Dir: "d", EncryptionKey: "k", OldEncryptionKey: "${KEY}",
	}, "")
}

func TestImplausibleQuantitiesAreRefused(t *testing.T) {
	for want, cfg := range map[string]Config{
		"MaxStore is 10: use 0 for the default, or bytes":   {Dir: "d", MaxStore: 10},
		"MaxStore is -1: use 0 for the default, or bytes":   {Dir: "d", MaxStore: -1},
		"MaxMemory is 512: use 0 for the default, or bytes": {MaxMemory: 512},
		"SyncEvery is 5ns: use":                             {Dir: "d", SyncEvery: 5},
		"SyncEvery is -1ns: use":                            {Dir: "d", SyncEvery: -1},
		"SyncEvery and MaxStore need Dir":                   {SyncEvery: time.Second},
		"MaxStore need Dir":                                 {MaxStore: 1 << 30},
		"Cluster.ElectionTimeout is 1ms":                    remoteCluster(func(c *Cluster) { c.ElectionTimeout = time.Millisecond }),
	} {
		expectServerRefusal(t, cfg, want)
	}
}

func TestOnlyAServerIsRefused(t *testing.T) {
	natstest.Scenario(t)
	url := start(t, Config{Addr: "127.0.0.1:0"}).ClientURL()
	t.Chdir(t.TempDir())
	t.Setenv("CATGA_ADDR", "192.0.2.1:4222")
	t.Setenv("CATGA_ENCRYPTION_KEY", "")
	cfg := must(ConfigFromEnv())

	_, err := DialOrStart(t.Context(), "", cfg)
	wantError(t, err, ErrConfig, "needs a login")
	wantError(t, err, ErrConfig, "CATGA_ENCRYPTION_KEY is empty")

	client, err := DialOrStart(t.Context(), url, cfg)
	if err != nil {
		t.Fatalf("DialOrStart() with a URL = %v, want nil", err)
	}
	_ = client.Close()
}

func TestEmptyURLVariableNeedsACluster(t *testing.T) {
	natstest.Scenario(t)
	for _, value := range []string{"", `""`, " \r"} {
		t.Setenv("NATS_URL", value)

		_, err := DialOrStart(t.Context(), value, Config{})
		wantError(t, err, ErrConfig, "NATS_URL is empty")

		if err := checkEmptyURL(remoteCluster(func(*Cluster) {})); err != nil {
			t.Errorf("checkEmptyURL() = %v for a cluster, want nil", err)
		}
	}
}
