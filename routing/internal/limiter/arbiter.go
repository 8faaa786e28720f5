package limiter

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/request"
)

// arbiter grants the permits of one kind for the duration of one lock term. The goroutine that executes run owns the
// ledger and the nodes.
type arbiter struct {
	*Limiter
	kind   string
	term   dispatch.Term
	loop   *dispatch.Loop
	ledger ledger
	nodes  map[string]request.Node // by incarnation token
	held   atomic.Pointer[waiting.Hold]
}

// arbitrate grants the permits of a kind until ctx is canceled or the term ends.
func (l *Limiter) arbitrate(ctx context.Context, t dispatch.Term, g *gate) error {
	a := &arbiter{Limiter: l, kind: g.kind, term: t, loop: dispatch.NewLoop(ctx, 0)}
	defer a.loop.Wait()
	a.held.Store(&waiting.Hold{})
	g.arbiter.Store(a)
	defer g.arbiter.Store(nil)
	return a.run()
}

func (a *arbiter) run() error {
	view, timer := a.loadView(), time.NewTimer(0)
	defer timer.Stop()
	for a.term.Held() {
		now := a.Now()
		heldBy, due := a.ledger.grant(now)
		if !due.IsZero() {
			timer.Reset(due.Sub(now))
		}
		if held := a.held.Load(); held.By != heldBy {
			a.held.Store(new(held.Next(heldBy, now)))
		}
		for _, to := range a.ledger.accounts {
			if to.needsGrant() {
				a.startGrant(view, to, now)
			}
		}
		select {
		case apply := <-a.loop.Results():
			if err := apply(); err != nil {
				return err
			}
		case <-view.Superseded:
			view = a.loadView()
		case <-timer.C:
		case <-a.loop.Context().Done():
			return nil
		}
	}
	return nil
}

// loadView passes the current nodes and limits of the kind to the ledger.
func (a *arbiter) loadView() *members.View {
	view := a.View()
	a.nodes = map[string]request.Node{}
	for m := range view.Running() {
		if m.IsWorker() && slices.Contains(m.Kinds, a.kind) {
			a.nodes[m.Token] = request.Node{ID: m.ID, Token: m.Token}
		}
	}
	a.ledger.setNodes(slices.Sorted(maps.Keys(a.nodes)))
	a.ledger.setLimit(a.Kinds[a.kind].Limit().Stricter(view.Limit(a.kind)), a.Now())
	return view
}

// startGrant sends a node its permits in the background, and records the report with which it replies.
func (a *arbiter) startGrant(view *members.View, to *account, now time.Time) {
	out := grant{Kind: a.kind, Term: a.term.Fence(), Arbiter: a.Node, Token: to.token, Granted: to.Granted}
	if self, ok := view.Member(a.Node); ok {
		out.ArbiterToken = self.Token
	}
	node := a.nodes[to.token]
	to.sentAt = now
	a.loop.Go(func() func() error {
		reply, err := a.call(a.loop.Context(), node, grantKind, out)
		exempt := a.isExempt(node, err)
		if err != nil && !exempt {
			natsio.Backoff(a.loop.Context(), retryDelay)
		}
		return func() error {
			to.sentAt = time.Time{}
			if exempt {
				to.writeOff()
			}
			return a.recordReport(decodeJSON[report](reply))
		}
	})
}

// isExempt reports whether the error of a grant shows that a node needs no permits: it has no limiter, or it is
// leaving and has stopped listening, which it does after its last handler has returned.
func (a *arbiter) isExempt(n request.Node, err error) bool {
	silent := errors.Is(err, outcome.ErrNotDelivered) && !errors.Is(err, outcome.ErrBusy)
	return errors.Is(err, outcome.ErrNoHandler) || silent && a.View().State(n.ID, n.Token) == members.Leaving
}

func (a *arbiter) recordReport(r report) error {
	if r.Term > a.term.Fence() {
		return dispatch.ErrSuperseded
	}
	if r.Term == a.term.Fence() {
		a.ledger.record(r, a.Now())
	}
	return nil
}
