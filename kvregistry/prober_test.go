package kvregistry

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry/internal/detector"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// If everything is slow, also the answers of this node to itself, then another node is not silent.
func TestProbe(t *testing.T) {
	const never = -1
	for _, c := range []struct {
		what        string
		other, self time.Duration // until they answer
		answer      detector.Answer
	}{
		{"it answers", 0, 0, detector.Alive},
		{"it answers late", probeTimeout + 100*time.Millisecond, 0, detector.Silent},
		{"it does not answer", never, 0, detector.Silent},
		{"it answers late, and this node later", probeTimeout + 100*time.Millisecond, 150 * time.Millisecond, detector.Alive},
		{"this node does not answer itself", never, never, detector.Unclear},
	} {
		t.Run(c.what, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				p := &prober{nc: nc, trust: newTrustMonitor(t.Context()), cluster: wire.Cluster("test"), subs: map[string]*nats.Subscription{}}
				for token, after := range map[string]time.Duration{"other": c.other, "self": c.self} {
					sub, err := nc.Subscribe(p.cluster.NodeProbe(token), func(m *nats.Msg) {
						if after != never {
							time.AfterFunc(after, func() { _ = m.Respond(nil) })
						}
					})
					if err != nil {
						t.Fatal(err)
					}
					if token == "self" {
						p.subs["ping"] = sub
					}
				}
				if answer := p.probe(t.Context(), "other"); answer != c.answer {
					t.Errorf("got %v, not %v", answer, c.answer)
				}
			})
		})
	}
}

// A server is down if no member on it replies and it sends no greeting.
func TestProbeServer(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	stalled := natstest.NewProxy(t, server.URL())
	stalled.Hold()
	nc := natstest.Dial(t, server.URL())
	p := &prober{nc: nc, cluster: wire.Cluster("test")}
	if _, err := nc.Subscribe(p.cluster.ServerProbe("replies"), func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Subscribe(p.cluster.ServerProbe("silent"), func(*nats.Msg) {}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		members, url string
		want         detector.ServerStatus
	}{
		{"replies", stalled.URL(), detector.ServerUp},
		{"none", server.URL(), detector.ServerIsolated},
		{"silent", server.URL(), detector.ServerIsolated},
		{"none", stalled.URL(), detector.ServerDown},
		{"silent", stalled.URL(), detector.ServerDown},
	} {
		h := wire.Heartbeat{Server: c.members, Addr: strings.TrimPrefix(c.url, "nats://")}
		if got := p.probeServer(t.Context(), h); got != c.want {
			t.Errorf("%+v: got status %d, want %d", h, got, c.want)
		}
	}
}

// A server without other members is up if it confirms that the member is gone. That needs a route and a permission.
func TestProbeServerWithoutOtherMembers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		p := &prober{nc: nc, cluster: wire.Cluster("test")}
		if _, err := nc.QueueSubscribeSync(p.cluster.NodeProbe("connected"), wire.QueueGroup); err != nil {
			t.Fatal(err)
		}
		for h, want := range map[wire.Heartbeat]bool{
			{Token: "gone", Server: nc.ConnectedServerId()}:      true,
			{Token: "connected", Server: nc.ConnectedServerId()}: false,
			{Token: "gone", Server: "isolated"}:                  false,
		} {
			if got := p.isDisconnected(t.Context(), h); got != want {
				t.Errorf("%+v: got %v, want %v", h, got, want)
			}
		}
	})
}

// While a subscription waits for the server, the node can still probe itself and shut down.
func TestSubscribeHoldsNoLockWhileItWaits(t *testing.T) {
	t.Parallel()
	proxy := natstest.NewProxy(t, natstest.Start(t).URL())
	p := &prober{nc: natstest.Dial(t, proxy.URL()), cluster: wire.Cluster("test"), subs: map[string]*nats.Subscription{}}
	proxy.Hold()
	subscribed := make(chan error, 1)
	go func() { subscribed <- p.subscribe("ping", p.cluster.NodeProbe("self")) }()
	natstest.Eventually(t, "the subscription is recorded", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.subs["ping"] != nil
	})
	proxy.Release()
	if err := <-subscribed; err != nil {
		t.Errorf("the lock was held until the round trip failed: %v", err)
	}
}
