package limiter

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/routing/internal/request"
)

// gate counts the handlers of one kind on this node and, once it is shared, holds them back until they have a permit.
type gate struct {
	kind string
	// keyed has an element for each keyed message that holds or awaits a permit. Without the bound, the dispatchers would
	// move the whole backlog of a throttled kind to its workers.
	keyed   chan struct{}
	changed chan struct{} // signals that the arbiter needs a new report
	probing atomic.Bool
	probed  chan struct{} // closed when probeForArbiter has asked the other nodes
	shared  atomic.Bool
	arbiter atomic.Pointer[arbiter] // nil unless this node is the arbiter

	mu        sync.Mutex
	latest    grant // from the current arbiter; zero before the first
	counts    counts
	waiters   []chan uint64 // in FIFO order; each receives the term of its permit
	lastStart time.Time
}

func newGate(kind string, keyedSlots int) *gate {
	return &gate{
		kind: kind, keyed: make(chan struct{}, keyedSlots), changed: make(chan struct{}, 1), probed: make(chan struct{}),
	}
}

// enter admits a handler immediately and returns nil if the gate is not shared. Otherwise it returns the channel on which
// the permit arrives.
func (g *gate) enter(now time.Time) chan uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.shared.Load() && g.latest.Term == 0 {
		g.counts.Granted++
		g.lastStart = now
		return nil
	}
	permit := make(chan uint64, 1)
	g.waiters = append(g.waiters, permit)
	g.counts.Asked = max(g.counts.Asked, g.counts.Granted+uint64(len(g.waiters)))
	g.signalChange()
	return permit
}

// abandon ends a wait. A permit that has just arrived is refunded.
func (g *gate) abandon(permit chan uint64) {
	g.mu.Lock()
	g.waiters = slices.DeleteFunc(g.waiters, func(other chan uint64) bool { return other == permit })
	g.mu.Unlock()
	select {
	case term := <-permit:
		g.leave(term, false)
	default:
	}
}

// leave returns a permit. If it was not used, the arbiter that granted it gets its token back.
func (g *gate) leave(term uint64, used bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counts.Returned++
	if !used && term == g.latest.Term {
		g.counts.Refunded++
	}
	g.signalChange()
}

// accept applies a grant, unless it is from an earlier term.
func (g *gate) accept(in grant, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if in.Term < g.latest.Term {
		return
	}
	if in.Term > g.latest.Term {
		running := g.counts.Granted - g.counts.Returned
		g.counts = counts{Asked: running + uint64(len(g.waiters)), Granted: running}
	}
	g.latest = in
	for ; g.counts.Granted < min(in.Granted, g.counts.Asked); g.counts.Granted++ {
		if len(g.waiters) == 0 { // The message has stopped waiting.
			g.counts.Returned++
			g.counts.Refunded++
			continue
		}
		g.waiters[0] <- in.Term
		g.waiters = g.waiters[1:]
		g.lastStart = now
	}
}

// buildReport returns the state of the gate, and the arbiter that it is meant for.
func (g *gate) buildReport(now time.Time) (report, request.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := report{Kind: g.kind, Term: g.latest.Term, Token: g.latest.Token, counts: g.counts}
	if !g.lastStart.IsZero() {
		r.Idle = new(now.Sub(g.lastStart))
	}
	return r, request.Node{ID: g.latest.Arbiter, Token: g.latest.ArbiterToken}
}

func (g *gate) signalChange() {
	select {
	case g.changed <- struct{}{}:
	default:
	}
}
