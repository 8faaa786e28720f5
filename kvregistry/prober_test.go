package kvregistry

import (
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
