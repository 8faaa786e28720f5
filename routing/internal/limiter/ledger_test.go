package limiter

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/routing/stats"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func newLedger(limit flow.KindLimit, now time.Time, tokens ...string) *ledger {
	l := &ledger{}
	l.setNodes(tokens)
	l.setLimit(limit, now)
	return l
}

func TestANewArbiterCountsWhatIsRunning(t *testing.T) {
	now := time.Now()
	l := newLedger(flow.KindLimit{Concurrency: 3}, now, "a", "b")
	l.record(report{Token: "a", Asked: 5}, now)
	if l.grant(now); l.find("a").Granted != 0 {
		t.Error("a permit was granted before every node had reported")
	}
	l.record(report{Token: "b", Asked: 2, Granted: 2}, now)
	if by, _ := l.grant(now); l.find("a").Granted != 1 || by != stats.BottleneckClusterLimit {
		t.Errorf("%d permits were granted beside two handlers, held by %q", l.find("a").Granted, by)
	}
	l.setNodes([]string{"a"})
	if l.grant(now); l.find("a").Granted != 3 {
		t.Error("the permits of a node that is gone still count")
	}
}

func TestRateSurvivesTheArbiterAndIsRefunded(t *testing.T) {
	now := time.Now()
	l := newLedger(flow.KindLimit{Rate: 1, Per: time.Minute}, now, "a")
	l.record(report{Token: "a", Asked: 2, Idle: new(20 * time.Second)}, now)
	by, due := l.grant(now)
	if by != stats.BottleneckKindRate || due.Sub(now) != 40*time.Second {
		t.Fatalf("held by %q for %v, want the rest of the minute", by, due.Sub(now))
	}
	l.grant(due)
	for range 2 { // A repeated report refunds nothing.
		l.record(report{Token: "a", Asked: 3, Granted: 1, Returned: 1, Refunded: 1}, due)
	}
	if l.grant(due); l.find("a").Granted != 2 {
		t.Errorf("%d permits were granted after one refund, want 2", l.find("a").Granted)
	}
}

// network connects real gates to a ledger, and loses, repeats and reorders their messages.
type network struct {
	random  *rand.Rand
	gates   map[string]*gate
	ledger  *ledger
	term    uint64
	transit []func()
	waiting map[chan uint64]*gate
	running []Permit
}

const modelLimit = 3

func (n *network) takeOver() {
	n.term++
	n.ledger = newLedger(flow.KindLimit{Concurrency: modelLimit}, time.Time{}, "a", "b", "c")
}

// exchange puts a grant to one node and a report from it in transit.
func (n *network) exchange(token string) {
	n.ledger.grant(time.Time{})
	g, out := n.gates[token], grant{Term: n.term, Token: token, Granted: n.ledger.find(token).Granted}
	r, _ := g.buildReport(time.Time{})
	n.transit = append(n.transit, func() { g.accept(out, time.Time{}) }, func() {
		if r.Term == n.term {
			n.ledger.record(r, time.Time{})
		}
	})
}

func (n *network) startGranted() {
	for permit, g := range n.waiting {
		if len(permit) > 0 {
			n.running = append(n.running, Permit{gate: g, term: <-permit})
			delete(n.waiting, permit)
		}
	}
}

func (n *network) step() {
	token := string(rune('a' + n.random.IntN(3)))
	switch action := n.random.IntN(100); {
	case action < 1:
		n.takeOver()
	case action < 3:
		for permit, g := range n.waiting {
			g.abandon(permit)
		}
		clear(n.waiting)
	case action < 15:
		n.waiting[n.gates[token].enter(time.Time{})] = n.gates[token]
	case action < 25 && len(n.running) > 0:
		n.running[0].Release(true)
		n.running = n.running[1:]
	case action < 50:
		n.exchange(token)
	case len(n.transit) > 0:
		i := n.random.IntN(len(n.transit))
		if action > 60 {
			n.transit[i]()
		}
		if action < 90 {
			n.transit[i] = n.transit[0]
			n.transit = n.transit[1:]
		}
	}
	n.startGranted()
}

func TestTheLimitHoldsOnAnUnreliableNetwork(t *testing.T) {
	for seed := range uint64(200) {
		n := &network{random: rand.New(rand.NewPCG(seed, 0)), gates: map[string]*gate{}, waiting: map[chan uint64]*gate{}}
		for _, token := range []string{"a", "b", "c"} {
			n.gates[token] = newGate("k", 1)
			n.gates[token].shared.Store(true)
		}
		n.takeOver()
		for range 1000 {
			if n.step(); len(n.running) > modelLimit {
				t.Fatalf("seed %d: %d handlers are running", seed, len(n.running))
			}
		}
		for round := 0; len(n.waiting) > 0; round++ {
			if round == 1000 {
				t.Fatalf("seed %d: %d messages never get a permit", seed, len(n.waiting))
			}
			for _, p := range n.running {
				p.Release(true)
			}
			n.running, n.transit = nil, nil
			for token := range n.gates {
				n.exchange(token)
			}
			for _, deliver := range n.transit {
				deliver()
			}
			n.startGranted()
		}
	}
}
