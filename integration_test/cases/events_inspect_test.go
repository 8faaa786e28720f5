package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// inspected is the group billing, which fails the events with the ID "bad" until it is fixed, and an operator's node.
type inspected struct {
	t        *testing.T
	c        *clustertest.Cluster
	operator *cluster.Node
	js       jetstream.JetStream // nil unless the group reads a foreign stream
	kind     string
	fixed    atomic.Bool
	release  chan struct{} // ends the handler of the event "slow"

	mu      sync.Mutex
	handled []string // "hook ID" stands for a call of the dead-letter hook
}

// onEachSource runs a test with the cluster's own events and with a foreign stream.
func onEachSource(t *testing.T, test func(*testing.T, *inspected)) {
	t.Parallel()
	for _, kind := range []string{"billing.on.order.placed", "billing.from.ORDERS"} {
		t.Run(kind, func(t *testing.T) {
			natstest.Scenario(t)
			t.Parallel()
			g := &inspected{t: t, c: clustertest.New(t), kind: kind, release: make(chan struct{})}
			g.operator = g.c.Node("operator", nil)
			if strings.Contains(kind, ".from.") {
				g.js, _ = jetstream.New(g.operator.Conn())
				_, err := g.js.CreateStream(t.Context(), jetstream.StreamConfig{
					Name: "ORDERS", Subjects: []string{"order.>"}, Storage: jetstream.MemoryStorage, MaxBytes: 1 << 20,
				})
				check(t, err)
			}
			test(t, g)
		})
	}
}

func (g *inspected) record(text string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.handled = append(g.handled, text)
}

func (g *inspected) join(id string) *cluster.Node {
	handle := func(_ context.Context, m *cluster.Msg[placed]) error {
		if m.Body.Key == "bad" && !g.fixed.Load() {
			return cluster.RetryAfter(time.Hour, errors.New("the database is down"))
		}
		if g.record(m.Body.Key); m.Body.Key == "slow" {
			<-g.release
		}
		return nil
	}
	hook := cluster.OnDeadLetter(func(context.Context, *cluster.Msg[cluster.Raw], error) error { g.record("hook"); return nil })
	return g.c.Node(id, func(n *cluster.Node) {
		if g.js == nil {
			cluster.Subscribe(n, "billing", handle, hook)
			return
		}
		keyOf := func(m *nats.Msg) string { return m.Header.Get("Key") }
		cluster.SubscribeStream(n, "billing", cluster.Source{Stream: "ORDERS", OrderingKey: keyOf}, handle, hook)
	})
}

// publish publishes events with an ordering key, which may be empty. Their names are in the field Key of the body.
func (g *inspected) publish(key string, names ...string) {
	g.t.Helper()
	for _, name := range names {
		var err error
		switch {
		case g.js != nil:
			m := &nats.Msg{Subject: "order.placed", Data: fmt.Appendf(nil, `{"Key":%q}`, name), Header: nats.Header{"Key": {key}}}
			_, err = g.js.PublishMsg(g.t.Context(), m)
		case key == "":
			err = g.operator.Publish(g.t.Context(), placed{Key: name})
		default:
			err = g.operator.Publish(g.t.Context(), placed{Key: name}, cluster.OrderingKey(key))
		}
		check(g.t, err)
	}
}

// expectQueued waits until a search finds the given events, such as "bad retrying", and returns them.
func (g *inspected) expectQueued(f cluster.QueuedFilter, want ...string) (found []cluster.QueuedMessage) {
	g.t.Helper()
	var got []string
	defer func() {
		if g.t.Failed() {
			g.t.Logf("found %q, want %q", got, want)
		}
	}()
	natstest.Eventually(g.t, "the events are queued", func() bool {
		got, found = nil, nil
		for m, err := range g.operator.Queued().Find(g.t.Context(), f) {
			check(g.t, err)
			got, found = append(got, strings.Split(string(m.Message.Data), `"`)[3]+" "+string(m.State)), append(found, m)
		}
		return slices.Equal(got, want)
	})
	return found
}

func (g *inspected) expectHandled(want ...string) {
	g.t.Helper()
	natstest.Eventually(g.t, fmt.Sprint("the group has handled ", want), func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.handled) >= len(want) && !slices.Equal(g.handled, want) {
			g.t.Fatalf("handled %q, want %q", g.handled, want)
		}
		return len(g.handled) == len(want)
	})
}

var ofBilling = cluster.QueuedFilter{Group: "billing"}

func TestAFailingEventIsFoundAndRunNow(t *testing.T) {
	onEachSource(t, func(t *testing.T, g *inspected) {
		g.join("billing-1")
		g.publish("a", "bad", "behind")
		g.publish("b", "done", "slow")
		g.expectHandled("done", "slow")
		found := g.expectQueued(ofBilling, "bad retrying", "behind ready")
		g.expectQueued(cluster.QueuedFilter{Kind: g.kind, State: cluster.QueuedRetrying}, "bad retrying")
		g.expectQueued(cluster.QueuedFilter{Group: "billing", Cursor: found[0].Ref}, "behind ready")
		g.expectQueued(cluster.QueuedFilter{Group: "billing", Key: "b"})
		g.expectQueued(cluster.QueuedFilter{Key: "a"}) // Only a filter that names the group searches its events.
		close(g.release)

		queued := g.operator.Queued()
		m, err := queued.Get(t.Context(), found[0].Ref)
		if err != nil || m.Kind != g.kind || m.Group != "billing" || m.Message.Name != "order.placed" || m.Key != "a" ||
			m.Failures != 1 || time.Until(m.Due) < 50*time.Minute || m.ID == "" {
			t.Errorf("got %+v, %v", m, err)
		}
		if err := queued.RunNow(t.Context(), found[1].Ref); !errors.Is(err, cluster.ErrNotDelayed) {
			t.Errorf("an event without a backoff: %v", err)
		}
		g.fixed.Store(true)
		check(t, queued.RunNow(t.Context(), m.Ref))
		g.expectHandled("done", "slow", "bad", "behind")
		g.expectQueued(ofBilling)
		if _, err := queued.Get(t.Context(), m.Ref); !errors.Is(err, cluster.ErrNotQueued) {
			t.Errorf("a finished event: %v", err)
		}
	})
}

func TestAnOperatorMakesAnEventADeadLetter(t *testing.T) {
	onEachSource(t, func(t *testing.T, g *inspected) {
		g.join("billing-1")
		g.publish("a", "bad", "behind")
		bad := g.expectQueued(ofBilling, "bad retrying", "behind ready")[0]
		check(t, g.operator.Queued().DeadLetter(t.Context(), bad.Ref))
		g.expectHandled("hook", "behind")
		dead := g.c.DeadLetters()
		if len(dead) != 1 || dead[0].Kind != g.kind || dead[0].ID != bad.ID || dead[0].Attempts != 1 {
			t.Fatalf("dead letters: %+v", dead)
		}
		g.fixed.Store(true)
		check(t, g.operator.DeadLetters().Replay(t.Context(), dead[0].Seq))
		g.expectHandled("hook", "behind", "bad")
	})
}

func TestDroppedEventsStayDroppedUntilARewind(t *testing.T) {
	onEachSource(t, func(t *testing.T, g *inspected) {
		n, queued := g.join("billing-1"), g.operator.Queued()
		g.publish("a", "bad", "2", "3", "4")
		found := g.expectQueued(ofBilling, "bad retrying", "2 ready", "3 ready", "4 ready")
		check(t, queued.Drop(t.Context(), found[2].Ref))
		g.publish("b", "other") // The checkpoints of the next dispatcher must keep the gap.
		g.expectHandled("other")
		g.expectQueued(ofBilling, "bad retrying", "2 ready", "4 ready")
		check(t, n.Leave(t.Context()))

		g.publish("a", "5", "6")
		g.publish("", "7")
		for m, err := range queued.Find(t.Context(), ofBilling) { // The group is down.
			check(t, err)
			if name := strings.Split(string(m.Message.Data), `"`)[3]; name == "bad" || name == "5" || name == "7" {
				check(t, queued.Drop(t.Context(), m.Ref))
			}
		}
		g.join("billing-2")
		g.expectHandled("other", "2", "4", "6")
		g.c.Settle()
		g.fixed.Store(true)
		check(t, g.operator.RewindGroup(t.Context(), "billing", time.Time{}))
		g.c.Settle()
		g.mu.Lock()
		defer g.mu.Unlock()
		if again := slices.Sorted(slices.Values(g.handled[4:])); fmt.Sprint(again) != "[2 3 4 5 6 7 bad other]" {
			t.Errorf("the rewind delivered %v", again)
		}
	})
}

func TestAPurgeOfEventsSparesOtherKeysAndGroups(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	const backlog = 300 // more than the first batch of a scan
	g := &inspected{t: t, c: clustertest.New(t)}
	g.operator = g.c.Node("operator", nil)
	check(t, g.c.Node("mail-1", on[placed]("mail")).Leave(t.Context()))
	g.join("billing-1")
	g.publish("b", "bad", "kept")
	g.publish("a", append([]string{"bad"}, slices.Repeat([]string{"purged"}, backlog)...)...)
	g.expectQueued(cluster.QueuedFilter{Group: "billing", State: cluster.QueuedRetrying}, "bad retrying", "bad retrying")
	expectDropped := func(f cluster.QueuedFilter, want int) {
		t.Helper()
		if n, err := g.operator.Queued().DropAll(t.Context(), f); n != want || err != nil {
			t.Fatalf("%+v: dropped %d events, want %d (%v)", f, n, want, err)
		}
	}
	expectDropped(cluster.QueuedFilter{All: true}, 0)
	expectDropped(cluster.QueuedFilter{Group: "billing", Key: "a"}, backlog+1)
	g.publish("a", "new")
	g.expectHandled("new")
	g.expectQueued(ofBilling, "bad retrying", "kept ready")
	expectDropped(cluster.QueuedFilter{Group: "mail", Key: "a"}, backlog+2)
	if s := subscription(t, g.operator, "mail.on.order.placed"); s.Lag != 2 {
		t.Errorf("the lag after the purge is %d, want 2", s.Lag)
	}
}
