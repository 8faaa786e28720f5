package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

// Term is one uninterrupted period during which a node is the leader or holds a lock.
type Term interface {
	// Fence returns the fencing token of the term. Tokens of a name increase with every term, even if NATS loses all
	// its data, and fit in an int64. A database that rejects tokens lower than the highest it has seen is safe from a
	// stalled process that has not yet noticed the end of its term.
	Fence() uint64
	// Held reports whether the term is still valid. It checks the clock, so after a process stall it returns false even
	// before the term's context is canceled. Call it before each action that cannot carry a fencing token.
	Held() bool
}

// ErrTermEnded is the cancellation cause of a term that ended because another node may take over: this node lost its
// connection to NATS and may be declared dead, or an operator released the lock.
var ErrTermEnded = kvregistry.ErrTermEnded

// ErrLocked means that the lock was held by others for the whole time that [WaitAtMost] allows.
var ErrLocked = kvregistry.ErrLocked

// Holder identifies the node that holds a lock or has won an election. The zero Holder means that there is none. It is
// an alias of [kvregistry.Holder]:
//
//	type Holder struct {
//		Node        string    // ID of the node
//		Incarnation uint64    // incarnation of the node
//		Fence       uint64    // fencing token of its term
//		Name        string    // name of the lock or election; set only by Node.Holders
//		Since       time.Time // start of the term; set only by Node.Holders
//	}
type Holder = kvregistry.Holder

// election is a function registered with Lead, which runs on one node at a time.
type election struct {
	name string
	run  func(context.Context, Term) error
}

// elections holds the elections in which a node is a candidate, and tracks their goroutines.
type elections struct {
	all     []election
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
}

// The backoff before a node campaigns again after its leader function has returned. Other nodes take over immediately.
const (
	minCampaignDelay = time.Second
	maxCampaignDelay = time.Minute // The backoff resets after this long without an error.
	leaderCloseWait  = time.Second // Close waits this long for canceled leader functions.
)

// Lead enters the node into the leader election called name. Among all nodes that registered the name, one at a time
// runs f. If the leader crashes, another node normally takes over within a second.
//
// The context passed to f is canceled before another node takes over, and f must then return. A stalled process can
// miss that moment, so pass the fencing token from [Term] along with writes to external systems.
//
// When f returns, another candidate takes over immediately, and this node campaigns again after one second. If f fails
// or panics, that delay grows exponentially up to one minute. f must not call [Node.Leave] or [Node.Close], because
// they wait for it.
//
// A name consists of dot-separated tokens of A-Z a-z 0-9 _ -. Lead panics if it is called after [Node.Join], if the
// name is invalid, or if the name is already registered.
func Lead(n *Node, name string, f func(ctx context.Context, t Term) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	err := wire.CheckLock(name)
	switch {
	case err != nil:
	case f == nil:
		err = fmt.Errorf("the function for %s is nil", name)
	case n.phase != phaseNew:
		err = fmt.Errorf("%s is registered too late: call Lead before Join", name)
	}
	for _, l := range n.elections.all {
		if l.name == name {
			err = fmt.Errorf("%s is registered twice", name)
		}
	}
	if err != nil {
		panic("cluster: Lead: " + err.Error())
	}
	n.elections.all = append(n.elections.all, election{name, f})
}

// names returns the names of all elections. They do not change after Join.
func (l *elections) names() (all []string) {
	for _, one := range l.all {
		all = append(all, one.name)
	}
	return all
}

// start begins campaigning in all elections. It uses the values of ctx, but not its cancellation.
func (l *elections) start(ctx context.Context, n *Node, reg *kvregistry.Registry) {
	l.ctx, l.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	for _, one := range l.all {
		l.running.Go(func() { n.runCampaign(l.ctx, reg, one) })
	}
}

// stop cancels all terms and waits for the leader functions until ctx is done. It is idempotent.
func (l *elections) stop(ctx context.Context, why error) error {
	if l.cancel == nil {
		return nil
	}
	l.cancel(why)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.running.Wait()
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("a leader function is still running: %w", context.Cause(ctx))
	}
}

// close is stop with a timeout of leaderCloseWait.
func (l *elections) close(why error) error {
	if l.cancel == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), leaderCloseWait)
	defer cancel()
	return l.stop(ctx, why)
}

// runCampaign competes for one election until ctx is done, and runs its function during every term that it wins.
func (n *Node) runCampaign(ctx context.Context, reg *kvregistry.Registry, l election) {
	log := n.cfg.Log.With("cluster", n.cfg.Cluster, "node", n.id, "name", l.name)
	for delay := minCampaignDelay; ctx.Err() == nil; {
		begin := time.Now()
		err := reg.Lock(ctx, l.name, 1, func(ctx context.Context, t *kvregistry.Term) error {
			log.Info("this node is the leader", "fence", t.Fence())
			err := l.runTerm(ctx, t, log)
			log.Info("this node is no longer the leader",
				"fence", t.Fence(), "why", cmp.Or(err, errors.New("the leader function returned")))
			return err
		})
		if ctx.Err() != nil {
			return
		}
		failed := err != nil && !errors.Is(err, ErrTermEnded)
		// Even without a failure the node waits, because an operator may have ended the term to move the leadership.
		if !failed || time.Since(begin) > maxCampaignDelay {
			delay = minCampaignDelay
		}
		if failed {
			log.Warn("leader function failed", "pause", delay, "err", err)
		}
		natsio.Sleep(ctx, delay)
		if failed {
			delay = min(2*delay, maxCampaignDelay)
		}
	}
}

// runTerm runs the leader function once. It uses a separate goroutine, so that runtime.Goexit cannot end the campaign.
func (l election) runTerm(ctx context.Context, t *kvregistry.Term, log *slog.Logger) error {
	ended, err := make(chan struct{}), errors.New("the leader function called runtime.Goexit")
	go func() {
		defer close(ended)
		defer func() {
			if v := recover(); v != nil {
				log.Error("leader function panicked", "panic", v, "stack", string(debug.Stack()))
				err = fmt.Errorf("the leader function panicked: %v", v)
			}
		}()
		err = l.run(ctx, t)
	}()
	<-ended
	switch cause := context.Cause(ctx); {
	case cause != nil:
		return cause // The function's own error is only a consequence of the cancellation.
	case err == nil && !t.Held():
		return ErrTermEnded
	}
	return err
}

// LockOption is an option for [Node.Lock].
type LockOption interface{ applyToLock(*lockOptions) }

type lockOptions struct {
	places int
	wait   time.Duration
}

type lockOption func(*lockOptions)

func (f lockOption) applyToLock(o *lockOptions) { f(o) }

// Places turns a lock into a semaphore with n permits. Each holder has its own fencing token. All callers must use the
// same n. The default is 1.
func Places(n int) LockOption { return lockOption(func(o *lockOptions) { o.places = n }) }

// WaitAtMost limits how long [Node.Lock] waits to acquire the lock; it does not limit how long f runs. WaitAtMost(0) is
// a try-lock. If the lock is still held after d, the error wraps [ErrLocked]. If NATS does not respond, Lock waits one
// more second and returns a different error.
func WaitAtMost(d time.Duration) LockOption {
	return lockOption(func(o *lockOptions) { o.wait = max(d, 0) })
}

// Lock acquires the cluster-wide lock called name, runs f, and releases the lock. It waits for the lock until ctx is
// done, or as long as [WaitAtMost] allows. Waiters are not served in FIFO order. Lock and [Lead] share one namespace.
//
// A lock is tied to the node's membership and is not a lease: it is held until f returns or the node is lost. The
// context passed to f is canceled before another node can acquire the lock. A stalled process can miss that moment, so
// pass the fencing token from [Term] along with writes to external systems.
//
// Lock returns the error of f, which also wraps [ErrTermEnded] if the lock was lost before f returned. If f did not
// run, the error wraps [ErrLocked], [ErrNotJoined], [ErrClosed] or the cause of ctx.
func (n *Node) Lock(
	ctx context.Context, name string, f func(ctx context.Context, t Term) error, opts ...LockOption,
) error {
	o := lockOptions{places: 1, wait: math.MaxInt64}
	for _, opt := range opts {
		if opt != nil {
			opt.applyToLock(&o)
		}
	}
	reg, err := n.activeRegistry()
	if err != nil {
		return fmt.Errorf("cluster: lock %.200s: %w", name, err)
	}
	ran := false
	err = reg.TryLock(ctx, name, o.places, o.wait, func(ctx context.Context, t *kvregistry.Term) error {
		ran = true
		return f(ctx, t)
	})
	if ran {
		return err
	}
	return lockError(name, err)
}

// lockError is prefixError for an operation on a lock. It marks the error as invalid input if the name is at fault.
func lockError(name string, err error) error {
	if wire.CheckLock(name) != nil {
		err = outcome.Invalid(err)
	}
	return prefixError(err)
}

// Holder returns the current leader or lock holder for name, or the zero Holder if there is none. For a semaphore, it
// returns the holder of the first permit. A crashed node is reported as the holder until another node takes over.
func (n *Node) Holder(ctx context.Context, name string) (Holder, error) {
	reg, err := n.activeRegistry()
	if err != nil {
		return Holder{}, fmt.Errorf("cluster: holder of %.200s: %w", name, err)
	}
	h, err := reg.Holder(ctx, name)
	return h, lockError(name, err)
}

// Holders returns all current leaders and lock holders, sorted by name. A semaphore has one entry per holder. Names
// that begin with "catga." are internal: they belong to the dispatchers of keyed messages and to running schedules with
// [SkipIfBusy].
func (n *Node) Holders(ctx context.Context) ([]Holder, error) {
	reg, err := n.activeRegistry()
	if err != nil {
		return nil, fmt.Errorf("cluster: holders: %w", err)
	}
	all, err := reg.Holders(ctx)
	return all, prefixError(err)
}

// WatchHolder yields the current leader or lock holder for name, and then every change until ctx is done or the node is
// closed. A slow consumer receives only the latest holder. If the node has not joined yet, WatchHolder waits until it
// has.
func (n *Node) WatchHolder(ctx context.Context, name string) iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		if reg, err := n.waitJoined(ctx); err == nil {
			reg.WatchHolder(ctx, name)(yield)
		}
	}
}
