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

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

// Term is the time for which a node leads, or has a lock.
type Term interface {
	// Fence grows with each term of a name, also if NATS has lost all its data. It fits into an int64. A store
	// that refuses a lower fence than the highest one it has seen is safe from a process that was stopped
	// and does not know yet that its term has ended. See docs/ownership.md.
	Fence() uint64
	// Held returns whether the term lasts. It looks at the clock, so it is false before the ctx has ended
	// if the process was stopped for a while. Ask it before each act that cannot carry a fence.
	Held() bool
}

// ErrTermEnded is the cause of the ctx of a term that has ended because another node may begin: this node
// has lost NATS and may be marked as dead, or an operator has taken the name away.
var ErrTermEnded = kvregistry.ErrTermEnded

// ErrLocked means that others had the name for as long as WaitAtMost allows.
var ErrLocked = kvregistry.ErrLocked

// Holder is who has a name: the node, its incarnation, and the fence of its term. The zero Holder is
// nobody.
type Holder = kvregistry.Holder

// leader is a function that one node runs at a time.
type leader struct {
	name string
	run  func(context.Context, Term) error
}

// leaders are those of a node.
type leaders struct {
	all     []leader
	ctx     context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
}

// Pauses before a node leads again after its function has returned. Other nodes begin at once.
const (
	leadAgain     = time.Second
	longLeadAgain = time.Minute // after many errors, until there is none for as long
	leadCloseWait = time.Second // for functions whose ctx has ended
)

// Lead registers f to run on one node at a time, of those that have registered the name. Its ctx ends
// before another node begins, unless this process stands still: that is what Term.Fence is for.
//
// When f returns, another node begins at once, and this one tries again after a second. After an error it
// waits longer each time, up to a minute. f must not call Leave or Close, because they wait for it.
//
// Lead panics after Join, for an invalid name, and for a name that is registered already: these are
// programming mistakes, found at the start.
func Lead(n *Node, name string, f func(ctx context.Context, t Term) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	err := wire.CheckLock(name)
	switch {
	case err != nil:
	case f == nil:
		err = fmt.Errorf("the function for %s is nil", name)
	case n.phase != isNew:
		err = fmt.Errorf("%s is registered too late: call Lead before Join", name)
	}
	for _, l := range n.leaders.all {
		if l.name == name {
			err = fmt.Errorf("%s is registered twice", name)
		}
	}
	if err != nil {
		panic("cluster: Lead: " + err.Error())
	}
	n.leaders.all = append(n.leaders.all, leader{name, f})
}

// names returns all names. They do not change after Join.
func (l *leaders) names() (all []string) {
	for _, one := range l.all {
		all = append(all, one.name)
	}
	return all
}

// start begins to compete for all names. Only the values of ctx count.
func (l *leaders) start(ctx context.Context, n *Node, reg *kvregistry.Registry) {
	l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
	for _, one := range l.all {
		l.running.Go(func() { n.lead(l.ctx, reg, one) })
	}
}

// stop ends all terms and waits for the functions until ctx ends. It may be called twice.
func (l *leaders) stop(ctx context.Context, why error) error {
	if l.end == nil {
		return nil
	}
	l.end(why)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.running.Wait()
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("a function for Lead still runs: %w", context.Cause(ctx))
	}
}

// close is stop for a second.
func (l *leaders) close(why error) error {
	if l.end == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), leadCloseWait)
	defer cancel()
	return l.stop(ctx, why)
}

// lead runs a function each time that this node gets its name.
func (n *Node) lead(ctx context.Context, reg *kvregistry.Registry, l leader) {
	log := n.cfg.Log.With("cluster", n.cfg.Cluster, "node", n.id, "name", l.name)
	for pause := leadAgain; ctx.Err() == nil; {
		begin := time.Now()
		err := reg.Lock(ctx, l.name, 1, func(ctx context.Context, t *kvregistry.Term) error {
			log.Info("this node leads", "fence", t.Fence())
			err := l.term(ctx, t, log)
			log.Info("this node no longer leads", "fence", t.Fence(), "why", cmp.Or(err, errors.New("its function has returned")))
			return err
		})
		if ctx.Err() != nil {
			return
		}
		failed := err != nil && !errors.Is(err, ErrTermEnded)
		if !failed || time.Since(begin) > longLeadAgain { // an operator may want another node to lead
			pause = leadAgain
		}
		if failed {
			log.Warn("a function for Lead failed", "pause", pause, "err", err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		if failed {
			pause = min(2*pause, longLeadAgain)
		}
	}
}

// term runs the function once, in a goroutine of its own: the function may end that.
func (l leader) term(ctx context.Context, t *kvregistry.Term, log *slog.Logger) error {
	ended, err := make(chan struct{}), errors.New("the function ended its goroutine")
	go func() {
		defer close(ended)
		defer func() {
			if v := recover(); v != nil {
				log.Error("a function for Lead panicked", "panic", v, "stack", string(debug.Stack()))
				err = fmt.Errorf("the function panicked: %v", v)
			}
		}()
		err = l.run(ctx, t)
	}()
	<-ended
	switch cause := context.Cause(ctx); {
	case cause != nil:
		return cause // whatever the function makes of it
	case err == nil && !t.Held():
		return ErrTermEnded
	}
	return err
}

// LockOption is an option of Lock.
type LockOption interface{ lock(*lockOptions) }

type lockOptions struct {
	places int
	wait   time.Duration
}

type lockOption func(*lockOptions)

func (f lockOption) lock(o *lockOptions) { f(o) }

// Places lets n have the name at the same time, each one with a fence of its own. All callers must give
// the same number. The default is 1.
func Places(n int) LockOption { return lockOption(func(o *lockOptions) { o.places = n }) }

// WaitAtMost limits how long Lock waits for the name, but not how long f runs. With 0, Lock takes the name only if
// it is free. If others have it, the error wraps ErrLocked. If NATS does not answer, Lock waits a second longer, and
// the error says so.
func WaitAtMost(d time.Duration) LockOption {
	return lockOption(func(o *lockOptions) { o.wait = max(d, 0) })
}

// Lock waits until nobody else in the cluster has the name, runs f, and gives the name back. The ctx of f
// ends before another node can get the name, unless this process stands still: that is what Term.Fence
// is for. Lock and Lead share their names.
//
// The error is that of f, with ErrTermEnded if the term had ended before f returned. If f did not run, it
// wraps ErrLocked, ErrNotJoined or ErrClosed, or says why ctx ended.
func (n *Node) Lock(ctx context.Context, name string, f func(ctx context.Context, t Term) error, opts ...LockOption) error {
	o := lockOptions{places: 1, wait: math.MaxInt64}
	for _, opt := range opts {
		if opt != nil {
			opt.lock(&o)
		}
	}
	reg, err := n.member()
	if err != nil {
		return fmt.Errorf("cluster: lock %s: %w", name, err)
	}
	ran := false
	err = reg.TryLock(ctx, name, o.places, o.wait, func(ctx context.Context, t *kvregistry.Term) error {
		ran = true
		return f(ctx, t)
	})
	if ran {
		return err
	}
	return failed(err)
}

// Holder returns who has a name, as Lead or Lock have given it. If several may have it, this is the one in
// the first place. A node that has crashed is the holder until another one gets the name.
func (n *Node) Holder(ctx context.Context, name string) (Holder, error) {
	reg, err := n.member()
	if err != nil {
		return Holder{}, fmt.Errorf("cluster: holder of %s: %w", name, err)
	}
	h, err := reg.Holder(ctx, name)
	return h, failed(err)
}

// Holders returns who has which name, sorted by name. A name that several nodes may have is there once for each. The
// names that begin with "catga." are those of the cluster itself: the nodes that hand out messages with keys, and
// those that run a schedule with SkipIfBusy.
func (n *Node) Holders(ctx context.Context) ([]Holder, error) {
	reg, err := n.member()
	if err != nil {
		return nil, fmt.Errorf("cluster: holders: %w", err)
	}
	all, err := reg.Holders(ctx)
	return all, failed(err)
}

// WatchHolder yields who has a name, and then each change, until ctx ends or the node is closed. A slow
// loop gets the latest one. Before Join it waits for Join.
func (n *Node) WatchHolder(ctx context.Context, name string) iter.Seq[Holder] {
	return func(yield func(Holder) bool) {
		if reg, err := n.waitJoined(ctx); err == nil {
			reg.WatchHolder(ctx, name)(yield)
		}
	}
}
