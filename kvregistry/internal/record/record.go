// Package record reconciles a node's own record with its desired state. One loop covers joining, updating, refuting a
// suspicion, rejoining and leaving: read the record, choose an action, write by compare-and-swap, and repeat.
package record

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/kvregistry/internal/buckets"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// ErrTaken means that another live process uses the node ID.
var ErrTaken = errors.New("another process has this node id: stop that process, or choose another id")

// The wait after a failed read or write starts at retryDelay and grows by a quarter up to maxRetryDelay. Jitter takes
// off up to half of it, because many nodes join or fail together.
const (
	retryDelay    = 100 * time.Millisecond
	maxRetryDelay = time.Second
)

// action is the next step in reconciling the record.
type action int

const (
	actionNone     action = iota // the record is up to date
	actionWrite                  // overwrite it with the desired record
	actionRegister               // register a new incarnation
	actionProbe                  // another incarnation has the ID; check whether it is alive
)

// chooseAction compares the stored record with the desired one. A zero found means that there is no record.
// own.Incarnation is 0 until the node is registered.
func chooseAction(found, own wire.Record) action {
	switch {
	case found.Token != "" && found.Token == own.Token:
		switch {
		case bytes.Equal(found.Encode(), own.Encode()), found.Ended() && own.Ended():
			return actionNone
		case found.Ended():
			return actionRegister // the node was declared dead, or is joining again after leaving
		}
		return actionWrite // this also refutes a suspicion
	case found.Incarnation < own.Incarnation:
		return actionWrite // the bucket has lost the record
	case own.Ended():
		return actionNone // the node has left, and the record is not its own
	case found.Token == "", found.Ended():
		return actionRegister
	}
	return actionProbe
}

// Prober answers this node's probes and probes other nodes.
type Prober interface {
	// Listen starts answering probes for the given incarnation and writes its first heartbeat.
	Listen(ctx context.Context, token string) error
	// IsAlive reports whether an incarnation answers, waiting about as long as the failure detector would.
	IsAlive(ctx context.Context, token string) (bool, error)
}

// Keeper maintains the record of one node. It is safe for concurrent use.
type Keeper struct {
	store   *buckets.Store
	prober  Prober
	prepare func(ctx context.Context, token string) error
	now     func() time.Time // the server's time
	lock    chan struct{}    // semaphore that serializes Reconcile
	ready   string           // the token for which prepare has succeeded
	own     atomic.Pointer[wire.Record]

	listenFailed bool // whether the latest call of Prober.Listen has failed
}

// New returns a Keeper for a node that is not registered yet. The Keeper calls prepare, possibly more than once, before
// it writes the record of a new incarnation. An error from prepare aborts Reconcile.
func New(
	s *buckets.Store, p Prober, prepare func(ctx context.Context, token string) error, now func() time.Time, own wire.Record,
) *Keeper {
	k := &Keeper{store: s, prober: p, prepare: prepare, now: now, lock: make(chan struct{}, 1)}
	k.own.Store(&own)
	return k
}

// Own returns the desired record. Its Incarnation is 0 if the node is not registered.
func (k *Keeper) Own() wire.Record { return *k.own.Load() }

// Reconcile applies change to the desired record and returns its revision once it is stored. It retries transient
// errors until ctx is canceled. The change is kept even then, and the next call stores it. Only a change that makes the
// record too large is discarded.
func (k *Keeper) Reconcile(ctx context.Context, change func(*wire.Record)) (revision uint64, err error) {
	select {
	case k.lock <- struct{}{}:
		defer func() { <-k.lock }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	before := k.Own()
	own := before
	change(&own)
	now := before
	now.Metadata = own.Metadata // other nodes may see the write before its reply arrives
	k.own.Store(&now)
	for delay := retryDelay; ; {
		finished, err := k.reconcileOnce(ctx, &own, &revision)
		now := own
		if errors.Is(err, outcome.ErrTooLarge) {
			now = before // a record that cannot be written could not refute a suspicion
		}
		k.own.Store(&now)
		switch {
		case finished:
			return revision, err
		case ctx.Err() != nil && err != nil && !errors.Is(err, context.Cause(ctx)):
			return 0, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case ctx.Err() != nil:
			return 0, context.Cause(ctx)
		case err != nil:
			natsio.Sleep(ctx, delay-mathrand.N(delay/2))
			delay = min(delay+delay/4, maxRetryDelay)
		}
	}
}

// reconcileOnce reads the record and performs one action. It returns true if the record is up to date or the error is
// permanent.
func (k *Keeper) reconcileOnce(ctx context.Context, own *wire.Record, revision *uint64) (finished bool, err error) {
	c, err := k.store.Get(ctx, own.ID)
	if err != nil {
		return IsPermanent(err), err
	}
	*revision = c.Revision
	found, _ := c.Member() // an unreadable record counts as missing
	if found.Token == own.Token {
		own.Incarnation = max(own.Incarnation, found.Incarnation)
	}
	act := chooseAction(found.Record, *own)
	if act == actionProbe {
		if alive, err := k.prober.IsAlive(ctx, found.Token); err != nil {
			return false, err
		} else if alive {
			own.State = wire.Left // until the next Join
			return true, ErrTaken
		}
	}
	if act == actionRegister || act == actionProbe {
		k.ready = ""
		// Keep the token after a write without a reply, because that write may have succeeded.
		if own.Token == "" || own.Incarnation != 0 {
			own.Token, own.Incarnation, own.Started = rand.Text(), 0, 0
		}
		own.Previous, own.Earlier = nil, nil
		if found.State != wire.Left && found.Token != "" {
			own.Previous, own.Earlier = &found.End, found.ListLosses()
		}
	}
	// Prepare regardless of the action: a delayed write may have registered the node before it was ready.
	if !own.Ended() && k.ready != own.Token {
		if isPermanent, err := k.becomeReachable(ctx, own.Token); err != nil {
			return isPermanent, err
		}
		k.ready = own.Token
	}
	if act == actionNone {
		return true, nil
	}
	if own.Started == 0 { // The clock is synchronized by prepare.
		own.Started = k.now().UnixMilli()
	}
	ttl := time.Duration(0)
	if own.Ended() {
		ttl = time.Duration(own.Forget) * time.Second
	}
	written, err := k.store.Put(ctx, own.ID, own.Encode(), ttl, c.Revision)
	if written == 0 {
		return IsPermanent(err), err
	}
	*revision = written
	own.Incarnation = cmp.Or(own.Incarnation, written) // The first revision numbers an incarnation.
	return true, nil
}

// becomeReachable makes an incarnation answer probes, and meanwhile prepares it. After Listen has failed, NATS may be
// overloaded, so the two steps run sequentially.
func (k *Keeper) becomeReachable(ctx context.Context, token string) (isPermanent bool, err error) {
	var listenErr error
	listen := func() error {
		listenErr = k.prober.Listen(ctx, token)
		return listenErr
	}
	prepare := func() error { return k.prepare(ctx, token) }
	if !k.listenFailed {
		err = flight.All(listen, prepare)
	} else if err = listen(); err == nil {
		err = prepare()
	}
	k.listenFailed = listenErr != nil
	return listenErr == nil || IsPermanent(listenErr), err
}

// IsPermanent reports whether retrying cannot fix err.
func IsPermanent(err error) bool {
	for _, permanent := range []error{
		outcome.ErrTooLarge, natsio.ErrDenied, natsio.ErrMissing, natsio.ErrDiffers, natsio.ErrNoJetStream,
	} {
		if errors.Is(err, permanent) {
			return true
		}
	}
	return false
}
