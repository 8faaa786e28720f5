package lifeline

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(holdLifeline)
	natstest.Main(m)
}

// holdLifeline prints the ID of a lifeline to the server in its arguments, and waits to be killed.
func holdLifeline() {
	var opts []nats.Option
	if authority := os.Args[2]; authority != "" {
		opts = append(opts, nats.RootCAs(authority))
	}
	nc, err := nats.Connect(os.Args[1], opts...)
	if err != nil {
		panic(err)
	}
	line, err := Open(context.Background(), nc)
	if err != nil {
		panic(err)
	}
	fmt.Println(line.ID.Server, line.ID.Primary, line.ID.Control)
	<-line.Broken
}

// secure returns the configuration of a server with a certificate for loopback, and the path of that certificate.
func secure(t *testing.T, more string) (_ natstest.Option, certificate string) {
	t.Helper()
	source := httptest.NewTLSServer(nil)
	source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	certificate = filepath.Join(t.TempDir(), "cert.pem")
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(err, os.WriteFile(certificate, both, 0o600)); err != nil {
		t.Fatal(err)
	}
	return natstest.ConfigText(fmt.Sprintf("tls { cert_file: %q, key_file: %[1]q, %s }", certificate, more)), certificate
}

// awaitEnd returns why the two connections of a lifeline have ended.
func awaitEnd(t *testing.T, nc *nats.Conn, id ID) (reasons [2]string) {
	t.Helper()
	for i, cid := range []uint64{id.Primary, id.Control} {
		natstest.Eventually(t, "the server has noticed the end", func() bool {
			reasons[i] = describeClient(t.Context(), nc, id.Server, cid).reason
			return reasons[i] != ""
		})
	}
	return reasons
}

func open(t *testing.T, nc *nats.Conn) *Line {
	t.Helper()
	line, err := Open(t.Context(), nc)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(line.Abort)
	return line
}

func TestOnlyAnExitReleasesALifeline(t *testing.T) {
	for _, usesTLS := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", usesTLS), func(t *testing.T) {
			t.Parallel()
			config := []natstest.Option{natstest.Account(), natstest.ConfigText(`ping_interval: "200ms", ping_max: 10`)}
			var opts []nats.Option
			var certificate string
			if usesTLS {
				var option natstest.Option
				option, certificate = secure(t, "")
				config, opts = append(config, option), append(opts, nats.RootCAs(certificate))
			}
			url := natstest.Start(t, config...).URL()
			nc := natstest.Dial(t, url, opts...)
			select {
			case <-open(t, nc).Broken:
				t.Error("an idle lifeline does not answer the pings of the server")
			case <-time.After(3 * time.Second):
			}

			// A ping that is unread at the close would cause a reset, so this server sends them rarely.
			url = natstest.Start(t, append(config[:1:1], config[2:]...)...).URL()
			nc = natstest.Dial(t, url, opts...)

			aborted := open(t, nc)
			aborted.control.Close() // as nats.go does after any error
			<-aborted.Broken
			aborted.Abort()
			if reasons := awaitEnd(t, nc, aborted.ID); reasons[0] == endOfStream || reasons[1] == readError {
				t.Errorf("a lifeline that a running process has closed has ended with %q", reasons)
			}

			released := open(t, nc)
			if IsReleased(t.Context(), nc, released.ID) {
				t.Error("an open lifeline counts as released")
			}
			released.Release()
			awaitRelease(t, nc, released.ID)

			awaitRelease(t, nc, killHolder(t, url, certificate))
		})
	}
}

// awaitRelease allows for the two cases in which IsReleased rightly confirms nothing: a late reply, and a write that the
// server had not finished at the close.
func awaitRelease(t *testing.T, nc *nats.Conn, id ID) {
	t.Helper()
	if got, want := awaitEnd(t, nc, id), [2]string{endOfStream, readError}; got != want {
		t.Fatalf("the lifeline has ended with %q, want %q", got, want)
	}

	natstest.Eventually(t, "the lifeline counts as released", func() bool {
		if describeClient(t.Context(), nc, id.Server, id.Primary).hasUnsentData {
			natstest.SetupFailedf(t, "the lifeline has ended during a write of the server")
		}
		return IsReleased(t.Context(), nc, id)
	})
}

func killHolder(t *testing.T, url, certificate string) (id ID) {
	t.Helper()
	cmd := natstest.Command(t.Context(), url, certificate)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	_, err = fmt.Fscan(bufio.NewReader(out), &id.Server, &id.Primary, &id.Control)
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // It reports the kill.
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// A lifeline that could be wrong, or that nobody could look up, is not opened.
func TestLifelineIsAbsentWhereItProvesNothing(t *testing.T) {
	dial := func(config ...natstest.Option) func(*testing.T) *nats.Conn {
		return func(t *testing.T) *nats.Conn { return natstest.Dial(t, natstest.Start(t, config...).URL()) }
	}
	restricted := `accounts { app { users: [{user: app, permissions: {publish: ["$SYS.REQ.USER.INFO"]}}] } }, no_auth_user: app`
	for why, connect := range map[string]func(*testing.T) *nats.Conn{
		"no account":      dial(),
		"may not publish": dial(natstest.ConfigText(restricted)),
		"PROXY protocol":  dial(natstest.Account(), natstest.ConfigText("proxy_protocol: true")),
		"a proxy": func(t *testing.T) *nats.Conn {
			return natstest.Dial(t, natstest.NewProxy(t, natstest.Start(t, natstest.Account()).URL()).URL())
		},
		"WebSocket": func(t *testing.T) *nats.Conn {
			addr := natstest.Addrs(t, 1)[0]
			natstest.Start(t, natstest.Account(), natstest.ConfigText(fmt.Sprintf("websocket { listen: %q, no_tls: true }", addr)))
			return natstest.Dial(t, "ws://"+addr)
		},
		"TLS handshake": func(t *testing.T) *nats.Conn {
			config, certificate := secure(t, "handshake_first: true")
			url := natstest.Start(t, natstest.Account(), config).URL()
			return natstest.Dial(t, url, nats.Secure(&tls.Config{}), nats.RootCAs(certificate), nats.TLSHandshakeFirst())
		},
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			nc := connect(t)
			line, err := Open(t.Context(), nc)
			if err == nil {
				line.Release()
			}
			if err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("got the error %v", err)
			}
			if err := errors.Join(nc.Flush(), nc.LastError()); err != nil {
				t.Errorf("the main connection has the error %v", err)
			}
		})
	}
}

func TestLifelineLeavesAConnectionFree(t *testing.T) {
	tlsConfig, certificate := secure(t, "")
	for name, format := range map[string]string{
		"server":  "accounts { app { users: [{user: app}] } }, no_auth_user: app, max_connections: %d",
		"account": "accounts { app { users: [{user: app}], limits { max_connections: %d } } }, no_auth_user: app",
	} {
		for limit, want := range map[int]error{2: ErrConnectionLimit, 3: ErrConnectionLimit, 4: nil} {
			t.Run(fmt.Sprint(name, limit), func(t *testing.T) {
				t.Parallel()
				url := natstest.Start(t, tlsConfig, natstest.ConfigText(fmt.Sprintf(format, limit))).URL()
				line, err := Open(t.Context(), natstest.Dial(t, url, nats.RootCAs(certificate)))
				if err == nil {
					defer line.Abort()
				}
				if !errors.Is(err, want) {
					t.Errorf("got the error %v, want %v", err, want)
				}
				natstest.Eventually(t, "another client connects", func() bool {
					nc, err := nats.Connect(url, nats.RootCAs(certificate))
					nc.Close()
					return err == nil
				})
			})
		}
	}
}

// A program may exit when its connection closes, so it must not learn of the end of a second one.
func TestSecondConnectionKeepsTheLoginAndCallsNoHandler(t *testing.T) {
	handler := func(*nats.Conn) {}
	nc := &nats.Conn{Opts: nats.Options{
		User: "app", Password: "open", AllowReconnect: true,
		ConnectedCB: handler, ClosedCB: handler, DisconnectedErrCB: func(*nats.Conn, error) {},
	}}
	o := natsconn.DeriveOptions(nc.Opts, lineName)
	if o.User != "app" || o.Password != "open" || o.AllowReconnect {
		t.Errorf("it logs in as %q with %q, and reconnects: %v", o.User, o.Password, o.AllowReconnect)
	}
	if o.ConnectedCB != nil || o.ClosedCB != nil || o.DisconnectedErrCB != nil {
		t.Error("it has a handler of the program")
	}
}

// An announcement that a killed process leaves unread turns its orderly close into a reset.
func TestLifelineReceivesNoAnnouncements(t *testing.T) {
	t.Parallel()
	config, certificate := secure(t, "")
	url := natstest.Start(t, natstest.Account(), config).URL()
	nc := natstest.Dial(t, url, nats.RootCAs(certificate))
	line := open(t, nc)
	if err := line.primary.Flush(); err != nil {
		t.Fatal(err)
	}
	// The first announcement follows the login, and names the account.
	if main, own := nc.RemoteAccount(), line.primary.RemoteAccount(); main == "" || own != "" {
		t.Errorf("the server has announced %q to the main connection, and %q to the lifeline", main, own)
	}
}

func TestLifelineIsImminentOnlyWhileItCanSucceed(t *testing.T) {
	t.Parallel()
	direct := natstest.Start(t, natstest.Account()).URL()
	for name, c := range map[string]struct {
		url  string
		want []bool
	}{
		"direct":      {direct, []bool{true}},
		"no account":  {natstest.Start(t).URL(), nil},
		"two proxies": {natstest.NewProxy(t, direct).URL() + "," + natstest.NewProxy(t, direct).URL(), []bool{true, false}},
	} {
		var got []bool
		line, err := OpenObserved(t.Context(), natstest.Dial(t, c.url), func(isImminent bool) { got = append(got, isImminent) })
		if err == nil {
			line.Abort()
		}

		got = slices.Compact(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: observed %v, want %v", name, got, c.want)
		}
	}
}
