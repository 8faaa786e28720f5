package main

import (
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/internal/natstest"
)

// writeFile writes a file below dir, and returns its path.
func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The settings are only resolved, so no case can dial a default address.
func TestResolveSettings(t *testing.T) {
	account, home, broken := t.TempDir(), t.TempDir(), t.TempDir()
	writeFile(t, account, ".config/nats/context.txt", "prod\n")
	writeFile(t, account, ".config/nats/context/prod.json", `{"url":"prod","user":"admin","password":"pw"}`)
	staging := writeFile(t, account, ".config/nats/context/staging.json", `{"url":"staging","creds":"s.creds"}`)
	writeFile(t, account, ".config/nats/context/typo.json", "{\"password\":\"pw\",\n\"url\":\"a\",}")
	writeFile(t, account, ".config/nats/context/nourl.json", `{}`)
	writeFile(t, account, ".config/nats/context/nsc.json", `{"nsc":"nsc://op/acc/user"}`)
	writeFile(t, home, ".config/nats/context.txt", encodeUTF16(binary.LittleEndian, "ci\r\n"))
	writeFile(t, home, ".config/nats/context/ci.json", "\ufeff{\"url\":\"ci\"}\r\n")
	writeFile(t, broken, ".config/nats/context.txt", "deleted")
	both := []string{account, home}
	for name, c := range map[string]struct {
		homes, env, args []string
		want             string // "url|user|creds|token" and any warnings, or the error
	}{
		"nothing is set":        {[]string{t.TempDir()}, nil, nil, `^\|\|\|$`},
		"selected":              {both, nil, nil, `^prod\|admin\|\|$`},
		"selected only in HOME": {[]string{t.TempDir(), home}, nil, nil, `^ci\|\|\|$`},
		"selected but deleted":  {[]string{broken, home}, nil, nil, `unknown nats context "deleted"`},
		"variable":              {both, []string{"NATS_CONTEXT=staging"}, nil, `^staging\|\|s.creds\|$`},
		"variable from a file":  {both, []string{"NATS_CONTEXT=\"staging\"\r", `NATS_URL=""`}, nil, `^staging\|`},
		"flag over variable":    {both, []string{"NATS_CONTEXT=staging"}, []string{"--context=ci"}, `^ci\|`},
		"path":                  {both, nil, []string{"--context", staging}, `^staging\|`},
		"path in upper case":    {both, nil, []string{"--context", writeFile(t, home, "QA.JSON", `{"url":"qa"}`)}, `^qa\|`},
		"misspelled":            {both, []string{"NATS_CONTEXT=stagin"}, nil, `unknown nats context "stagin"`},
		"invalid JSON":          {both, []string{"NATS_CONTEXT=typo"}, nil, `typo.json: invalid JSON at line 2, column 11: `},
		"no URL":                {both, []string{"NATS_CONTEXT=nourl"}, nil, `has no url`},
		"nsc":                   {both, []string{"NATS_CONTEXT=nsc"}, nil, `nsc lookup`},
		"no context":            {both, []string{"NATS_CONTEXT=staging"}, []string{"--no-context"}, `^\|\|\|$`},
		"URL without the login": {both, []string{"NATS_URL=other"}, nil, `^other\|\|\|$`},
		"URL with a context":    {both, nil, []string{"-s=other", "--context=staging"}, `^other\|\|s.creds\|$`},
		"two variables":         {both, []string{"NATS_URL=other", "NATS_CONTEXT=staging"}, nil, `^other\|.*overrides`},
		"flag against NATS_URL": {both, []string{"NATS_URL=prod"}, []string{"--context=staging"}, `different servers`},
		"another login":         {both, []string{"NATS_CREDS=my.creds"}, nil, `^prod\|\|my.creds\|$`},
		"user as a token":       {both, []string{"NATS_USER=t0ken"}, nil, `^prod\|\|\|t0ken$`},
		"empty --server":        {both, nil, []string{"--server="}, `--server is empty`},
		"empty --context":       {both, nil, []string{"--context= "}, `--context is empty`},
	} {
		t.Run(name, func(t *testing.T) {
			for _, variable := range append(c.env, "XDG_CONFIG_HOME=") {
				key, value, _ := strings.Cut(variable, "=")
				t.Setenv(key, value)
			}
			flags := newRoot().PersistentFlags()
			if err := flags.Parse(c.args); err != nil {
				t.Fatal(err)
			}
			warnings := ""
			s, err := readExplicitSettings(flags)
			if err == nil {
				s, err = resolveSettings(s, flags, configDirs(c.homes), func(format string, args ...any) {
					warnings += fmt.Sprintf(format, args...)
				})
			}
			got := strings.Join([]string{s.URL, s.User, s.Creds, s.Token}, "|") + warnings
			if err != nil {
				got = err.Error()
			}
			if !matches(c.want, got) {
				t.Errorf("got %q, want %s", got, c.want)
			}
		})
	}
}

// Both contexts name servers of this test, so a regression reaches the wrong one rather than a default address.
func TestContextVariableChoosesTheServer(t *testing.T) {
	s, dir := newShop(t), t.TempDir()
	writeFile(t, dir, "nats/context.txt", "empty")
	writeFile(t, dir, "nats/context/empty.json", `{"url":"`+startServer(t, &natsserver.Options{})+`"}`)
	writeFile(t, dir, "nats/context/shop.json", `{"url":"`+s.url+`"}`)
	t.Setenv("XDG_CONFIG_HOME", dir)
	t.Setenv("NATS_CONTEXT", "shop")
	t.Setenv("CATGA_CLUSTER", "\"shop\"\r")
	if r := catga(t.Context(), "", "nodes"); r.code != 0 || !strings.Contains(r.out, "orders-2") {
		t.Errorf("%+v", r)
	}
}

// The settings are checked before anything connects, so a regression reaches no default address.
func TestServiceVariablesChooseTheServer(t *testing.T) {
	t.Setenv("CATGA_TOKEN", "secret\r")
	for addr, want := range map[string]string{
		":4300":           "nats://127.0.0.1:4300",
		`"0.0.0.0:4300"`:  "nats://127.0.0.1:4300",
		"[::]:4300":       "nats://127.0.0.1:4300",
		"127.0.0.2:4300 ": "nats://127.0.0.2:4300",
		"":                "",
	} {
		t.Setenv("CATGA_ADDR", addr)
		var s natsSettings
		if s.useServiceVariables(); s.URL != want || s.Token != "secret" {
			t.Errorf("%q: got %q with the token %q, want %q", addr, s.URL, s.Token, want)
		}
	}
	s := natsSettings{User: "operator"}
	if s.useServiceVariables(); s.Token != "" {
		t.Error("the token of the service has replaced a login")
	}
}

func TestMistypedClusterListsTheOthers(t *testing.T) {
	newShop(t).want(t, exitOffline, "shpo: this server has shop", "status", "--cluster", "shpo")
}

// startServer starts a NATS server without JetStream on a free loopback port, and returns its URL.
func startServer(t *testing.T, opts *natsserver.Options) string {
	t.Helper()
	opts.Host, opts.Port, opts.NoSigs, opts.AuthTimeout, opts.TLSTimeout = "127.0.0.1", -1, true, 20, 20
	srv := must(natsserver.NewServer(opts))
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(30 * time.Second) {
		t.Fatal("the server did not start")
	}
	return "nats://" + srv.Addr().String()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestLogins(t *testing.T) {
	natstest.Scenario(t)
	operator, account, user := must(nkeys.CreateOperator()), must(nkeys.CreateAccount()), must(nkeys.CreateUser())
	accountKey, userKey, seed := must(account.PublicKey()), must(user.PublicKey()), must(user.Seed())
	resolver := &natsserver.MemAccResolver{}
	if err := resolver.Store(accountKey, must(jwt.NewAccountClaims(accountKey).Encode(operator))); err != nil {
		t.Fatal(err)
	}
	userJWT := must(jwt.NewUserClaims(userKey).Encode(account))
	creds := strings.ReplaceAll(string(must(jwt.FormatUserConfig(userJWT, seed))), "\n", "\r\n")
	web := httptest.NewTLSServer(http.NotFoundHandler()) // only for its certificate
	defer web.Close()
	tlsConfig := web.TLS.Clone()
	tlsConfig.NextProtos = nil
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})

	dir := t.TempDir()
	trusted := startServer(t, &natsserver.Options{TrustedKeys: []string{must(operator.PublicKey())}, AccountResolver: resolver})
	for name, c := range map[string]struct {
		url       string
		env, args []string
	}{
		"--creds":    {trusted, nil, []string{"--creds", writeFile(t, dir, "a.creds", creds)}},
		"NATS_CREDS": {trusted, []string{"NATS_CREDS", writeFile(t, dir, "b.creds", creds) + "\r"}, nil},
		"NATS_JWT":   {trusted, []string{"NATS_JWT", userJWT, "NATS_SEED", string(seed)}, nil},
		"NATS_NKEY": {
			startServer(t, &natsserver.Options{Nkeys: []*natsserver.NkeyUser{{Nkey: userKey}}}),
			[]string{"NATS_NKEY", writeFile(t, dir, "user.nk", string(seed)+"\r\n")},
			nil,
		},
		"spaces in a context": {
			trusted, nil,
			[]string{"--context", writeFile(t, dir, "spaces.json", fmt.Sprintf(`{"user_jwt":"%s ","user_seed":"%s "}`, userJWT, seed))},
		},
		"NATS_USER": {
			startServer(t, &natsserver.Options{Username: "ops", Password: "pw"}),
			[]string{"NATS_USER", "ops", "NATS_PASSWORD", "pw"},
			nil,
		},
		"NATS_TOKEN": {startServer(t, &natsserver.Options{Authorization: "t0ken"}), []string{"NATS_TOKEN", "t0ken"}, nil},
		"NATS_CA": {
			startServer(t, &natsserver.Options{TLSConfig: tlsConfig}),
			[]string{"NATS_CA", writeFile(t, dir, "ca.pem", string(ca))},
			nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &shop{url: c.url}
			s.want(t, 3, `connect to NATS`, "remove")
			for i := 0; i < len(c.env); i += 2 {
				t.Setenv(c.env[i], c.env[i+1])
			}
			// This error is the server's reply, so the command has logged in.
			s.want(t, 2, `not run by catga serve`, append(c.args, "remove", "--timeout=20s")...)
		})
	}
	(&shop{url: trusted}).want(t, 3, `read the credentials file: .*missing.creds`, "status", "--creds", "missing.creds")
}

// With Docker's --env-file, the server and the command both have the quotes in their token.
func TestQuotedServiceToken(t *testing.T) {
	natstest.Scenario(t)
	t.Setenv("CATGA_TOKEN", `"t0ken"`)
	t.Setenv("NATS_URL", "")
	for token, want := range map[string]error{`"t0ken"`: nil, `t0ken`: nats.ErrAuthorization} {
		url := startServer(t, &natsserver.Options{Authorization: token})
		t.Setenv("CATGA_ADDR", strings.TrimPrefix(url, "nats://"))
		var to target
		to.addFlags(&cobra.Command{})
		if err := to.root.PersistentFlags().Parse([]string{"--no-context", "--timeout=20s"}); err != nil {
			t.Fatal(err)
		}

		nc, err := to.dial(t.Context())
		if !errors.Is(err, want) {
			t.Errorf("the server has the token %s: got %v, want %v", token, err, want)
		}
		if err == nil {
			nc.Close()
		}
	}
}
