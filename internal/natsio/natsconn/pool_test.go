package natsconn

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/resolve"
	"github.com/catga/catga-go/internal/natstest"
)

func TestReconnectDoesNotWaitForDNS(t *testing.T) {
	natstest.Scenario(t)
	dns := natstest.ReplaceDNS(t)
	dns.Set("a.test", "127.0.0.1")
	dns.Set("b.test", "127.0.0.1")

	a := listen(t, server.Options{})
	b := listen(t, server.Options{})
	urls := []string{
		strings.Replace(a.ClientURL(), "127.0.0.1", "a.test", 1),
		"nats://unknown.test:1",
		strings.Replace(b.ClientURL(), "127.0.0.1", "b.test", 1),
	}
	nc := connect(t, strings.Join(urls, ","), nats.DontRandomize(), nats.Timeout(time.Hour))
	natstest.Eventually(t, "the second server is resolved", func() bool {
		_, err := ResolverOf(nc).Peek("b.test")
		return err == nil
	})

	dns.SetLoss(1)
	began := time.Now()
	a.Shutdown()
	natstest.Eventually(t, "the client reaches the second server", func() bool { return nc.ConnectedServerId() == b.ID() })
	if took := time.Since(began); took > 4*time.Second {
		t.Errorf("the reconnect took %v, want less than the timeout of a DNS query", took)
	}
}

func TestCustomDialerReceivesTheName(t *testing.T) {
	natstest.Scenario(t)
	dns := natstest.ReplaceDNS(t)
	connect(t, "nats://a.test:4222", nats.SetCustomDialer(newFakeServer(t)))

	if got := dns.Queries(); got > 0 {
		t.Errorf("DNS got %d queries, want none", got)
	}
}

func TestChooseFirstServer(t *testing.T) {
	for _, c := range []struct {
		configured, advertised string
		isStopping             bool
		want                   string
	}{
		{"a:1 b:1", "127.0.0.1:1", false, "a:1"},
		{"a:1 b:1", "127.0.0.1:1", true, "b:1"},
		{"a:1", "127.0.0.1:1", true, "a:1"},
		{"a:1 b:1", "", false, ""},
		{"a:1 127.0.0.1:1", "", false, ""},
		{"a:1", "", false, ""},
	} {
		var pool []nats.Server
		for host := range strings.FieldsSeq(c.advertised + " " + c.configured) {
			pool = append(pool, nats.Server{URL: &url.URL{Host: host}})
		}

		got := ""
		if first := chooseFirstServer(pool, strings.Fields(c.configured), "a:1", c.isStopping); first != nil {
			got = first.URL.Host
		}
		if got != c.want {
			t.Errorf("chooseFirstServer(%+v) = %q, want %q", c, got, c.want)
		}
	}
}

// withNameServer runs a test in fake time, with a name server that resolves a.test to 127.0.0.1 and b.test to 127.0.0.2.
func withNameServer(t *testing.T, test func(*testing.T, *natstest.NameServer)) {
	t.Helper()
	dns := new(natstest.NameServer)
	dns.Set("a.test", "127.0.0.1")
	dns.Set("b.test", "127.0.0.2")
	_, _ = dns.Resolver().LookupHost(t.Context(), "a.test") // Package net must create its global channels outside the bubble.

	natstest.Bubble(t, func(t *testing.T) {
		t.Cleanup(func() {
			time.Sleep(2 * time.Minute) // The abandoned lookups finish.
		})
		test(t, dns)
	})
}

func TestForcedReconnectWaitsBrieflyForAFreshLookup(t *testing.T) {
	for name, c := range map[string]struct {
		host    string
		latency time.Duration
		want    string
	}{
		"same name":        {"a.test", 5 * time.Millisecond, "127.0.0.3:1"},
		"unresolved name":  {"b.test", 5 * time.Millisecond, "127.0.0.2:1"},
		"slow name server": {"a.test", time.Second, "127.0.0.1:1"},
	} {
		t.Run(name, func(t *testing.T) {
			withNameServer(t, func(t *testing.T, dns *natstest.NameServer) {
				var got string
				o := nats.GetDefaultOptions()
				o.Dialer = &net.Dialer{ControlContext: func(_ context.Context, _, addr string, _ syscall.RawConn) error {
					got = addr
					return errors.ErrUnsupported
				}}
				d := installDialer(t.Context(), &o, &resolve.Resolver{Base: dns.Resolver()})
				_, _ = d.Dial("tcp", "a.test:1")
				d.current.Store(&socket{phase: established})

				dns.Set("a.test", "127.0.0.3")
				dns.SetDelay(c.latency)
				began := time.Now()
				_, delay := o.ReconnectToServerCB([]nats.Server{{URL: &url.URL{Host: c.host + ":1"}}}, nats.ServerInfo{})
				_, _ = d.Dial("tcp", c.host+":1")

				if took := delay + time.Since(began); got != c.want || took > 20*time.Millisecond {
					t.Errorf("dialed %s after %v, want %s within 20ms", got, took, c.want)
				}
			})
		})
	}
}
