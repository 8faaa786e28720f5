// Package record keeps the record of a node as it should be. Whatever has happened to it, the
// way is the same: read it, decide by a table, write it, and begin again.
package record

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/kvregistry/internal/store"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// ErrTaken means that a living process has the id.
var ErrTaken = errors.New("another process has this node id: stop that process, or choose another id")

// retryEvery is the time between two attempts if the store fails.
const retryEvery = 100 * time.Millisecond

// step is what to do with the record.
type step int

const (
	done     step = iota // it is as it should be
	write                // write it as it should be
	register             // as a new incarnation
	ask                  // another incarnation has the name: is it alive?
)

// next compares the record in the store with what it should be. The zero Record stands for
// none. own.Incarnation is 0 until the node is registered.
func next(found, own wire.Record) step {
	switch {
	case found.Token != "" && found.Token == own.Token:
		switch {
		case bytes.Equal(found.Encode(), own.Encode()), found.Ended() && own.Ended():
			return done
		case found.Ended():
			return register // it was marked as dead, or has left and joins again
		}
		return write // this also refutes a suspicion
	case found.Incarnation < own.Incarnation:
		return write // the store has lost the record
	case own.Ended():
		return done // the name belongs to another one
	case found.Token == "", found.Ended():
		return register
	}
	return ask
}

// Prober answers the probes of this node, and probes others.
type Prober interface {
	// Listen answers probes to a token from now on, and writes the first heartbeat.
	Listen(ctx context.Context, token string) error
	// IsAlive probes an incarnation for as long as a failure detector would.
	IsAlive(ctx context.Context, token string) (bool, error)
}

// Keeper keeps the record of one node.
type Keeper struct {
	store   *store.Store
	prober  Prober
	prepare func(ctx context.Context, token string) error
	lock    chan struct{} // held by the one who writes
	ready   string        // the token for which prepare has succeeded
	own     atomic.Pointer[wire.Record]
}

// New returns a keeper for a node that is not registered yet. Before it writes the record of a
// new incarnation it calls prepare, maybe several times. An error of prepare ends Keep.
func New(s *store.Store, p Prober, prepare func(ctx context.Context, token string) error, own wire.Record) *Keeper {
	k := &Keeper{store: s, prober: p, prepare: prepare, lock: make(chan struct{}, 1)}
	k.own.Store(&own)
	return k
}

// Own returns the record as it should be. Its Incarnation is 0 if the node is not registered.
func (k *Keeper) Own() wire.Record { return *k.own.Load() }

// Keep changes the record and returns its revision when the store has it. If the store fails,
// Keep tries again until ctx ends. The change stays even then, and the next call brings it into
// the store. Only a change that makes the record too large does not stay.
func (k *Keeper) Keep(ctx context.Context, change func(*wire.Record)) (revision uint64, err error) {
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
	now.Metadata = own.Metadata // others may see it before the store has answered
	k.own.Store(&now)
	for {
		finished, err := k.step(ctx, &own, &revision)
		now := own
		if errors.Is(err, outcome.ErrTooLarge) {
			now = before // or the node could refute no suspicion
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
			select {
			case <-time.After(retryEvery):
			case <-ctx.Done():
			}
		}
	}
}

// step reads the record and does what is to be done. It returns true if that is nothing, or if
// it is no use to try again.
func (k *Keeper) step(ctx context.Context, own *wire.Record, revision *uint64) (finished bool, err error) {
	c, err := k.store.Get(ctx, own.ID)
	if err != nil {
		return isFinal(err), err
	}
	*revision = c.Revision
	found, _ := c.Member() // what cannot be read is no record
	if found.Token == own.Token {
		own.Incarnation = max(own.Incarnation, found.Incarnation)
	}
	do := next(found.Record, *own)
	if do == ask {
		if alive, err := k.prober.IsAlive(ctx, found.Token); err != nil {
			return false, err
		} else if alive {
			own.State = wire.Left // until the next Join
			return true, ErrTaken
		}
	}
	if do == register || do == ask {
		k.ready = ""
		// After a write without an answer the token stays: the record may be there.
		if own.Token == "" || own.Incarnation != 0 {
			own.Token, own.Incarnation, own.Started = rand.Text(), 0, time.Now().UnixMilli()
		}
		own.Previous = nil
		if found.State != wire.Left && found.Token != "" {
			own.Previous = &found.End
		}
	}
	// A write that came late may have registered a node that is not ready.
	if !own.Ended() && k.ready != own.Token {
		if err := k.prober.Listen(ctx, own.Token); err != nil {
			return isFinal(err), err
		}
		if err := k.prepare(ctx, own.Token); err != nil {
			return true, err
		}
		k.ready = own.Token
	}
	if do == done {
		return true, nil
	}
	ttl := time.Duration(0)
	if own.Ended() {
		ttl = time.Duration(own.Forget) * time.Second
	}
	err = k.store.Put(ctx, own.ID, own.Encode(), ttl, c.Revision)
	return isFinal(err), err
}

// isFinal returns whether it is no use to try again.
func isFinal(err error) bool {
	for _, final := range []error{outcome.ErrTooLarge, streams.ErrDenied, streams.ErrMissing, streams.ErrDiffers, streams.ErrNoJetStream} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}
