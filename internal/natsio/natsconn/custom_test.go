package natsconn

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

var errWrongForm = errors.New("the dialer does not understand this target")

// scriptedDialer treats each host as its script says, and returns errWrongForm for all others.
type scriptedDialer struct {
	*fakeServer
	dns    *natstest.NameServer
	script sync.Map
	offers chan string
}

func newScriptedDialer(t *testing.T, dns *natstest.NameServer, script string) *scriptedDialer {
	d := &scriptedDialer{fakeServer: newFakeServer(t), dns: dns, offers: make(chan string, 1000)}
	for entry := range strings.FieldsSeq(script) {
		host, behavior, _ := strings.Cut(entry, "=")
		d.script.Store(host, behavior)
	}
	return d
}

// install is a nats.Option.
func (d *scriptedDialer) install(o *nats.Options) error {
	o.CustomDialer = d
	o.Dialer = &net.Dialer{Resolver: d.dns.Resolver()}
	o.NoRandomize = true
	return nil
}

func (d *scriptedDialer) Dial(network, target string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(target)
	d.offers <- host

	switch behavior, _ := d.script.Load(host); behavior {
	case "works":
		return d.fakeServer.Dial(network, target)
	case "starts":
		d.script.Store(host, "works")
		return nil, net.ErrClosed
	case "hangs":
		silent, _ := net.Pipe()
		return silent, nil
	case "unreachable":
		return nil, os.ErrDeadlineExceeded
	}
	return nil, errWrongForm
}

// takeOffers returns the hosts that were dialed since its last call, without immediate repetitions.
func (d *scriptedDialer) takeOffers() string {
	var hosts []string
	for len(d.offers) > 0 {
		hosts = append(hosts, <-d.offers)
	}
	return strings.Join(slices.Compact(hosts), " ")
}

// notifyOnReconnect returns a channel that receives each reconnect of nc.
func notifyOnReconnect(nc *nats.Conn) <-chan struct{} {
	back := make(chan struct{}, 1)
	nc.SetReconnectHandler(func(*nats.Conn) { back <- struct{}{} })
	return back
}

func TestCustomDialerGetsTheFormThatWorks(t *testing.T) {
	for _, c := range []struct {
		script                     string
		latency                    time.Duration
		wantConnect, wantReconnect string
	}{
		{"a.test=works", 0, "a.test", "a.test"},
		{"a.test=starts", 0, "a.test 127.0.0.1 127.0.0.2 a.test", "a.test"},
		{"a.test=starts 127.0.0.1=hangs 127.0.0.2=hangs", 0, "a.test 127.0.0.1 127.0.0.2 a.test", "a.test"},
		{"127.0.0.1=works", 0, "a.test 127.0.0.1", "127.0.0.1"},
		{"127.0.0.1=works", 2 * time.Second, "a.test 127.0.0.1", "127.0.0.1"},
		{"127.0.0.1=starts", 0, "a.test 127.0.0.1 127.0.0.2 a.test 127.0.0.1", "127.0.0.1"},
		{"a.test=unreachable 127.0.0.1=works", 0, "a.test 127.0.0.1", "127.0.0.1"},
		{"a.test=hangs 127.0.0.1=hangs 127.0.0.2=works", 0, "a.test 127.0.0.1 127.0.0.2", "127.0.0.1 127.0.0.2"},
	} {
		t.Run(c.script, func(t *testing.T) {
			withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
				dns.Set("a.test", "127.0.0.1", "127.0.0.2")
				dns.SetDelay(c.latency)
				d := newScriptedDialer(t, dns, c.script)
				back := notifyOnReconnect(connect(t, "a.test", d.install))
				if got := d.takeOffers(); got != c.wantConnect {
					t.Errorf("Connect() dialed %q, want %q", got, c.wantConnect)
				}

				queries := dns.Queries()
				d.dropAll()
				<-back
				if got := d.takeOffers(); got != c.wantReconnect {
					t.Errorf("the reconnect dialed %q, want %q", got, c.wantReconnect)
				}
				if got := dns.Queries() - queries; got > 0 && c.wantReconnect == "a.test" {
					t.Errorf("the reconnect by name sent %d queries, want none", got)
				}
			})
		})
	}
}

func TestUnreachableServerCostsACustomDialerOneTimeout(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
		d := newScriptedDialer(t, dns, "a.test=unreachable 127.0.0.1=unreachable b.test=works")
		connect(t, "a.test,b.test", d.install)

		if got, want := d.takeOffers(), "a.test b.test"; got != want {
			t.Errorf("Connect() dialed %q, want %q", got, want)
		}
	})
}

func TestLookupDoesNotHideTheErrorOfACustomDialer(t *testing.T) {
	for name, c := range map[string]struct {
		host   string
		loss   float64
		within time.Duration
	}{
		"known name":         {"a.test", 0, 0},
		"unknown name":       {"unknown.test", 0, 0},
		"silent name server": {"a.test", 1, 300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
				dns.SetLoss(c.loss)
				began := time.Now()
				_, err := Connect(within(t, 300*time.Millisecond), c.host, newScriptedDialer(t, dns, "").install)

				if took := time.Since(began); !errors.Is(err, errWrongForm) || took > c.within {
					t.Errorf("Connect() = %v after %v, want %v within %v", err, took, errWrongForm, c.within)
				}
			})
		})
	}
}

func TestSkipHostLookupRulesOutAddresses(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
		queries := dns.Queries()
		d := newScriptedDialer(t, dns, "a.test=starts 127.0.0.1=works")
		back := notifyOnReconnect(connect(t, "a.test", d.install, nats.SkipHostLookup()))

		d.script.Store("a.test", "starts")
		d.dropAll()
		<-back
		if got := d.takeOffers(); got != "a.test" || dns.Queries() > queries {
			t.Errorf("dialed %q after %d queries, want a.test and none", got, dns.Queries()-queries)
		}
	})
}

func TestTLSUsesTheNameWhenACustomDialerGetsAnAddress(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
		client, server := net.Pipe()
		secured := tls.Server(server, &tls.Config{}) // Without a certificate, it ends the handshake after the hello.
		go func() { _ = secured.Handshake() }()

		byAddress := dialFunc(func(_, target string) (net.Conn, error) {
			if target != "127.0.0.1:4222" {
				return nil, errWrongForm
			}
			return client, nil
		})
		_, err := Connect(t.Context(), "tls://a.test", nats.TLSHandshakeFirst(),
			nats.SetCustomDialer(byAddress), func(o *nats.Options) error {
				o.Dialer = &net.Dialer{Resolver: dns.Resolver()}
				return nil
			})

		_ = server.Close()
		if got := secured.ConnectionState().ServerName; got != "a.test" {
			t.Errorf("the handshake (%v) asked for %q, want a.test", err, got)
		}
	})
}

func TestDelayedReconnectUsesAFreshLookup(t *testing.T) {
	const delay = 10 * time.Minute
	chooseServer := func(o *nats.Options) error {
		o.ReconnectToServerCB = func(pool []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) { return &pool[0], delay }
		return nil
	}

	for name, c := range map[string]struct {
		option             nats.Option
		latency, changedAt time.Duration
		isForced           bool
	}{
		"change at the last moment": {nats.ReconnectWait(delay), 0, delay - time.Millisecond, false},
		"distant name server":       {nats.ReconnectWait(delay), 100 * time.Millisecond, delay - 2*time.Second, false},
		"slow name server":          {chooseServer, 2 * time.Second, delay / 2, false},
		"delay is cut short":        {nats.ReconnectWait(delay), 0, delay / 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
				d := newScriptedDialer(t, dns, "127.0.0.1=works 127.0.0.2=works")
				nc := connect(t, "a.test", d.install, c.option)
				d.takeOffers()

				dns.SetDelay(c.latency)
				d.dropAll()
				time.Sleep(c.changedAt) // The connection is waiting to reconnect.
				dns.Set("a.test", "127.0.0.2")
				if c.isForced {
					_ = nc.ForceReconnect()
				}

				if got := <-d.offers; got != "127.0.0.2" {
					t.Errorf("the reconnect dialed %s, want 127.0.0.2", got)
				}
				synctest.Wait()
			})
		})
	}
}
