package natsconn

import (
	"net/url"
	"strings"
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
		{"a:1 b:1", "", false, "b:1"},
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

func TestForcedReconnectResolvesTheNextServerFirst(t *testing.T) {
	var dns natstest.NameServer
	dns.Set("a.test", "127.0.0.1")
	dns.Set("b.test", "127.0.0.2")
	_, _ = dns.Resolver().LookupHost(t.Context(), "a.test") // Package net must create its global channels outside the bubble.

	natstest.Bubble(t, func(t *testing.T) {
		o := nats.GetDefaultOptions()
		o.Servers = []string{"a.test:1", "b.test:1"}
		d := installDialer(t.Context(), &o, &resolve.Resolver{Base: dns.Resolver()})
		d.lastHost.Store(&o.Servers[0])
		d.current.Store(&socket{phase: established})

		pool := []nats.Server{{URL: &url.URL{Host: o.Servers[0]}}, {URL: &url.URL{Host: o.Servers[1]}}}
		next, delay := o.ReconnectToServerCB(pool, nats.ServerInfo{})
		time.Sleep(delay)

		if _, err := d.listAddrs(o.Servers[1]); next != &pool[1] || err != nil {
			t.Errorf("the next server is %v, and the lookup of b.test = %v, want b.test and no error", next, err)
		}
	})
}
