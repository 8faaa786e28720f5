package limiter

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/request"
)

const (
	retryDelay = 50 * time.Millisecond
	// keyedWait is how long a keyed message waits to become one of those that await a permit, as it would for a slot.
	keyedWait = 100 * time.Millisecond
	// A new node asks a few others whether a kind has an arbiter. Any of them may be hung.
	probedNodes  = 3
	probeTimeout = 250 * time.Millisecond
)

// Config connects the package to the rest of the node. All fields are required.
type Config struct {
	// Node is the ID of this node.
	Node string
	// Kinds holds the handlers of this node by kind.
	Kinds map[string]*handler.Runner
	// Caller sends RPCs to other nodes.
	Caller *request.Caller
	// Lock elects the arbiters.
	Lock dispatch.LockFunc
	// View returns the current membership view.
	View func() *members.View
	// Now returns the time by which rates are measured.
	Now func() time.Time
	// Log receives the log messages of the package.
	Log *slog.Logger
}

// Limiter runs the gates of a node, and the arbiters whose locks the node holds.
type Limiter struct {
	Config
	gates map[string]*gate // by kind; never changes

	open    context.Context // canceled by Close
	close   context.CancelFunc
	active  context.Context // canceled by Stop
	stop    context.CancelFunc
	closing sync.Mutex // keeps a goroutine from starting while Close waits
	wg      sync.WaitGroup
}

// New returns the Limiter of a node. It uses the values of ctx and ignores its cancellation; call Close to stop.
func New(ctx context.Context, c Config) *Limiter {
	l := &Limiter{Config: c, gates: map[string]*gate{}}
	l.open, l.close = context.WithCancel(context.WithoutCancel(ctx))
	l.active, l.stop = context.WithCancel(l.open)
	for kind, r := range c.Kinds { // Any kind may have limits on another node.
		if !r.Subscription { // The dispatcher of a consumer group sees all of its events.
			l.gates[kind] = newGate(kind, r.Slots(handler.Keyed))
		}
	}
	return l
}

// Runners returns the RPC handlers of the package by kind.
func (l *Limiter) Runners() map[string]*handler.Runner {
	all := map[string]*handler.Runner{}
	for name, handle := range map[string]handler.Func{grantKind: l.handleGrant, reportKind: l.handleReport} {
		all[name] = handler.New(handler.Kind{Name: name, Handle: handle, ServeWhileLeaving: true, Log: l.Log})
	}
	return all
}

// Permit allows one handler to run. The zero Permit is that of a kind without limits.
type Permit struct {
	gate  *gate
	term  uint64
	keyed bool
}

// IsLimited reports whether the permit counts toward a limit.
func (p Permit) IsLimited() bool { return p.gate != nil }

// Release returns the permit. If it was not used, because no handler ran, it does not count toward the rate.
func (p Permit) Release(used bool) {
	if p.gate == nil {
		return
	}
	p.gate.leave(p.term, used)
	if p.keyed {
		<-p.gate.keyed
	}
}

// Covers reports whether the handlers of a kind need permits.
func (l *Limiter) Covers(r *handler.Runner) bool {
	if l.gates[r.Name] == nil {
		return false
	}
	return !l.View().Limit(r.Name).IsZero() || !r.Limit().IsZero()
}

// Acquire waits until the limits of a kind allow another handler for a message from a source. It returns false if ctx is
// canceled or the node is leaving first, or if the node already holds as many keyed messages as it has slots for.
func (l *Limiter) Acquire(ctx context.Context, r *handler.Runner, source handler.Source) (Permit, bool) {
	if !l.Covers(r) {
		return Permit{}, true
	}
	p := Permit{gate: l.gates[r.Name], keyed: source == handler.Keyed}
	lacksRate := l.View().Limit(r.Name).Rate > 0 && r.Lanes == nil
	if source != handler.Work || lacksRate { // No other limit covers this message.
		l.share(p.gate)
	}
	if !p.keyed {
		l.probeForArbiter(p.gate)
		return l.awaitPermit(ctx, p)
	}
	select {
	case p.gate.keyed <- struct{}{}:
	case <-time.After(keyedWait):
		return Permit{}, false
	}
	granted, ok := l.awaitPermit(ctx, p)
	if !ok {
		<-p.gate.keyed
	}
	return granted, ok
}

func (l *Limiter) awaitPermit(ctx context.Context, p Permit) (Permit, bool) {
	granted := p.gate.enter(l.Now())
	if granted == nil {
		return p, true
	}
	select {
	case p.term = <-granted:
		return p, true
	case <-ctx.Done():
	case <-l.active.Done():
	}
	p.gate.abandon(granted)
	return Permit{}, false
}

// probeForArbiter makes a gate shared if the kind has an arbiter, which may not have noticed this node yet. Only the
// first call asks, and the others wait for it.
func (l *Limiter) probeForArbiter(g *gate) {
	if g.probing.Swap(true) {
		<-g.probed
		return
	}
	defer close(g.probed)
	var others []request.Node
	for m := range l.View().Workers(g.kind) {
		if m.ID != l.Node && len(others) < probedNodes {
			others = append(others, request.Node{ID: m.ID, Token: m.Token})
		}
	}
	ctx, cancel := context.WithTimeout(l.active, probeTimeout)
	defer cancel()
	for a, err := range l.Caller.Gather(ctx, others, request.Request{Kind: grantKind, Data: encodeJSON(grant{Kind: g.kind})}) {
		if err == nil && decodeJSON[report](a.Data).Term > 0 {
			l.share(g)
		}
	}
}

// NoteRedelivery makes the arbiter count the handlers of a kind from now on. The consumer of its work queue no longer can:
// the node of the earlier delivery may still be running the message, or may acknowledge it while it runs here.
func (l *Limiter) NoteRedelivery(kind string) {
	if l.gates[kind] != nil {
		l.share(l.gates[kind])
	}
}

// share makes all handlers of a gate wait for permits from now on, and makes sure that there is an arbiter.
func (l *Limiter) share(g *gate) {
	if g.shared.Load() || g.shared.Swap(true) {
		return
	}
	l.closing.Lock()
	defer l.closing.Unlock()
	if l.open.Err() == nil {
		l.wg.Go(func() { l.lead(g) })
		l.wg.Go(func() { l.sendReports(g) })
	}
}

// lead runs the arbiter of a kind whenever this node gets its lock, until Stop.
func (l *Limiter) lead(g *gate) {
	for l.active.Err() == nil {
		err := l.Lock(l.active, wire.LimitLock(g.kind), func(ctx context.Context, t dispatch.Term) error {
			return l.arbitrate(ctx, t, g)
		})
		if natsio.Backoff(l.active, retryDelay) {
			l.Log.Debug("the arbiter of a kind's limits stopped; retrying unless another node takes over", "kind", g.kind, "err", err)
		}
	}
}

// sendReports keeps the arbiter up to date until Close. Changes that occur during a call share the next one.
func (l *Limiter) sendReports(g *gate) {
	for {
		select {
		case <-g.changed:
		case <-l.open.Done():
			return
		}
		r, arbiter := g.buildReport(l.Now())
		if r.Term == 0 {
			continue // The first grant fetches the report.
		}
		if _, err := l.call(l.open, arbiter, reportKind, r); err != nil && natsio.Backoff(l.open, retryDelay) {
			g.signalChange()
		}
	}
}

// call makes one attempt to send a request to a node.
func (l *Limiter) call(ctx context.Context, to request.Node, kind string, body any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	for a, err := range l.Caller.Gather(ctx, []request.Node{to}, request.Request{Kind: kind, Data: encodeJSON(body)}) {
		return a.Data, err
	}
	return nil, outcome.ErrUnknown
}

// handleGrant handles grantKind.
func (l *Limiter) handleGrant(_ context.Context, m *handler.Message) (handler.Answer, error) {
	in := decodeJSON[grant](m.Data)
	g := l.gates[in.Kind]
	if g == nil { // The kind is that of a subscription here.
		return handler.Answer{Data: encodeJSON(report{Kind: in.Kind, Term: in.Term, Token: in.Token})}, nil
	}
	if in.Term > 0 {
		g.accept(in, l.Now())
		l.share(g)
	}
	r, _ := g.buildReport(l.Now())
	return handler.Answer{Data: encodeJSON(r)}, nil
}

// handleReport handles reportKind. A report for an arbiter that has stopped is dropped, because the successor asks anew.
func (l *Limiter) handleReport(ctx context.Context, m *handler.Message) (handler.Answer, error) {
	r := decodeJSON[report](m.Data)
	if g := l.gates[r.Kind]; g != nil {
		if a := g.arbiter.Load(); a != nil {
			a.loop.Post(ctx, func() error { return a.recordReport(r) })
		}
	}
	return handler.Answer{}, nil
}

// Holds returns which limit holds messages back, for each such kind whose arbiter runs on this node.
func (l *Limiter) Holds() map[string]waiting.Hold {
	all := map[string]waiting.Hold{}
	for kind, g := range l.gates {
		if a := g.arbiter.Load(); a != nil {
			if held := *a.held.Load(); held.By != "" {
				all[kind] = held
			}
		}
	}
	return all
}

// Stop ends all waits for permits, and lets other nodes take over the arbiters. Running handlers still count.
func (l *Limiter) Stop() { l.stop() }

// Close stops the Limiter and waits for its goroutines.
func (l *Limiter) Close() {
	l.closing.Lock()
	l.close()
	l.closing.Unlock()
	l.wg.Wait()
}
