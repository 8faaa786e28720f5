package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/nodelocal"
	"github.com/catga/catga-go/internal/policy/offer"
	"github.com/catga/catga-go/internal/registrylink"
	"github.com/catga/catga-go/kvregistry"
)

const (
	readyPollInterval = 500 * time.Millisecond
	// A result of Config.Ready must persist for this long before it is published. Recovery takes longer, so that a node
	// whose check flaps stays unready instead of moving its keys back and forth.
	unreadyAfter    = 2 * time.Second
	readyAgainAfter = 5 * time.Second
	// firstCheckTimeout bounds the check in Join, whose caller may hold a mutex that Config.Ready needs.
	firstCheckTimeout = 100 * time.Millisecond
	// announceTimeout is how long Run delays the cancellation of its function if NATS does not respond.
	announceTimeout = time.Second
)

// ownOffer is what this node tells the others about the work that it takes.
type ownOffer struct {
	mu    sync.Mutex
	value offer.Offer
}

func registryInternals(reg *kvregistry.Registry) registrylink.Registry[*kvregistry.Term] {
	return nodelocal.Internals(reg).(registrylink.Registry[*kvregistry.Term])
}

// updateOffer changes the node's offer, which the registry stores in the background.
func (n *Node) updateOffer(change func(*offer.Offer)) {
	n.offer.mu.Lock()
	defer n.offer.mu.Unlock()
	change(&n.offer.value)
	if reg := n.registry.Load(); reg != nil {
		registryInternals(reg).SetOffer(n.offer.value)
	}
}

// readiness debounces the results of Config.Ready.
type readiness struct {
	ready       bool      // the published value
	wasReady    bool      // whether it has ever been true
	differsFrom time.Time // since when all results have differed from it, or zero
}

// recordCheck reports whether a result changes the published value. The first success does so immediately.
func (r *readiness) recordCheck(ready bool, now time.Time) (changed bool) {
	if ready == r.ready {
		r.differsFrom = time.Time{}
		return false
	}
	if r.differsFrom.IsZero() {
		r.differsFrom = now
	}
	delay := unreadyAfter
	if ready {
		delay = readyAgainAfter
	}
	if r.wasReady && now.Sub(r.differsFrom) < delay {
		return false
	}
	*r = readiness{ready: ready, wasReady: true}
	return true
}

// checkReady reports whether Config.Ready succeeds before ctx is done. A panic counts as a failure, because the function
// may use state that the application sets up only after Join.
func (n *Node) checkReady(ctx context.Context) bool {
	if n.cfg.Ready == nil {
		return true
	}
	result := make(chan bool, 1)
	go func() {
		defer close(result)
		defer func() {
			if v := recover(); v != nil {
				n.cfg.Log.Warn("Config.Ready panicked", "cluster", n.cfg.Cluster, "node", n.id, "panic", v)
			}
		}()
		result <- n.cfg.Ready() == nil
	}()
	select {
	case ready := <-result:
		return ready
	case <-ctx.Done():
		return false
	}
}

// prepareOffer completes the offer for the node's first record, so that an unready node never appears to be ready.
func (n *Node) prepareOffer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstCheckTimeout)
	defer cancel()
	ready := n.checkReady(ctx)
	n.updateOffer(func(o *offer.Offer) { o.Unready = !ready })
}

// publishReadiness keeps Member.Unready up to date until ctx is done.
func (n *Node) publishReadiness(ctx context.Context) {
	var state readiness
	state.recordCheck(!n.Self().Unready, time.Now())
	for n.cfg.Ready != nil && natsio.Sleep(ctx, readyPollInterval) {
		ready := n.checkReady(ctx)
		if ctx.Err() == nil && state.recordCheck(ready, time.Now()) {
			n.cfg.Log.Info("the readiness of this node has changed", "cluster", n.cfg.Cluster, "node", n.id, "ready", ready)
			n.updateOffer(func(o *offer.Offer) { o.Unready = !ready })
		}
	}
}

// announceStopping makes the node appear as Leaving while its handlers and dispatchers keep running. It returns when
// the change has come back from NATS, which sends it to all other nodes at the same time.
func (n *Node) announceStopping(ctx context.Context) {
	n.updateOffer(func(o *offer.Offer) { o.Stopping = true })
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_ = n.Wait(ctx, func(v View) bool { // A shutdown must not depend on NATS.
		m, _ := v.Member(n.id)
		return v.Stale || m.State != Online
	})
}
