package kvregistry

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/natsio/access"
)

// Status is a summary of this node's health, returned by [Registry.Status].
type Status struct {
	// Ready reports that Join or Observe has succeeded and the registry is running. It stays true while NATS is
	// unreachable, and is false while the node rejoins after being declared dead.
	Ready bool
	// State is this node's state. It is empty for an observer and before Join.
	State State
	// Incarnation is this node's incarnation. It is 0 for an observer, before Join and while the node rejoins.
	Incarnation uint64
	// Revision is the revision of the current view.
	Revision uint64
	// Stale reports that this node cannot currently read the bucket, so its view may be out of date.
	Stale bool
	// StaleSince is when the view became stale, or zero if it is not stale.
	StaleSince time.Time
	// Evicted reports that this node was declared dead and has not rejoined yet.
	Evicted bool
}

// Status returns a summary of this node's health. It does no I/O; use [Registry.Check] to test the connection.
func (r *Registry) Status() Status {
	current, self := r.snapshot.Load(), r.Self()
	s := Status{Revision: current.Revision}
	if !r.isOpen.Load() || r.ctx.Err() != nil {
		return s
	}
	s.Stale, s.StaleSince = current.Stale, current.staleSince
	s.State, s.Incarnation = self.State, self.Incarnation
	if self.State != "" {
		m, _ := current.Member(r.cfg.Node)
		s.Evicted = m.Token != self.Token || m.State == Offline
	}
	s.Ready = !s.Evicted
	return s
}

// Check is an active health check. It writes a heartbeat, reads this node's record, and returns nil if both succeed and
// the record belongs to the current incarnation. For an observer, it only reads.
//
// It returns [ErrNotJoined], [ErrClosed], [ErrEvicted] if the record is missing or shows that this incarnation has
// ended, or the error from NATS.
func (r *Registry) Check(ctx context.Context) error { return r.check(ctx, true) }

func (r *Registry) check(ctx context.Context, mustWrite bool) error {
	ctx, cancel := r.callContext(ctx)
	defer cancel()
	own := r.keeper.Own()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("check: %w", context.Cause(ctx))
	case !r.isOpen.Load():
		return fmt.Errorf("check: %w", ErrNotJoined)
	case mustWrite && !own.Ended():
		if err := r.prober.writeHeartbeat(ctx, own.Token); err != nil {
			return fmt.Errorf("check: cannot write heartbeat: %w", err)
		}
	}
	id := r.cfg.Node
	if own.Ended() {
		id = "" // an observer
	}
	if access.SubscriptionRefused(r.nc.LastError()) {
		if err := access.Member(ctx, r.nc, r.cfg.Cluster, id); err != nil {
			return fmt.Errorf("check: %w", err)
		}
	}
	c, err := r.store.Get(ctx, cmp.Or(r.cfg.Node, "?"))
	if err != nil {
		return fmt.Errorf("check: cannot read member record: %w", err)
	}
	if own.Ended() {
		return nil
	}
	switch m, ok := c.Member(); {
	case !ok:
		r.requestReconcile()
		return fmt.Errorf("check: %w: its member record is missing", ErrEvicted)
	case m.Token != own.Token || m.Ended():
		r.requestReconcile()
		return fmt.Errorf("check: %w: the member record has incarnation %d in state %s", ErrEvicted, m.Incarnation, m.State)
	}
	return nil
}

// requestReconcile asks reconcileLoop to check this node's record. It never blocks.
func (r *Registry) requestReconcile() {
	select {
	case r.reconcileNeeded <- struct{}{}:
	default:
	}
}

// Recheck is [Registry.Check] for the monitor of package cluster. It writes only if the latest heartbeat has failed.
func (r *Registry) Recheck(ctx context.Context) error {
	return r.check(ctx, !r.prober.hasHeartbeat.Load())
}

// CountFailovers returns a number that grows when the node finds that it was reported as unresponsive or dead. It tells
// package cluster whether other nodes have taken over during a shutdown.
func (r *Registry) CountFailovers() int { return r.keeper.CountFailovers() }

// Symptoms are the problems that only a node itself can notice. Package cluster sends them in the node's JSON report.
type Symptoms struct {
	// Starved is for how much of the last 30 s the process has not run, or 0 unless that has happened repeatedly.
	Starved time.Duration `json:",omitempty"`
	// Unreachable lists the monitored members that are alive and do not answer this node's probes, sorted by ID.
	Unreachable []string `json:",omitempty"`
	// NoExitProof is why NATS could not prove an exit of the process, or empty if it could.
	NoExitProof string `json:",omitempty"`
}

// Symptoms returns the lasting problems that the registry has noticed.
func (r *Registry) Symptoms() Symptoms {
	unreachable, _ := r.unreachable.Load().([]string)
	s := Symptoms{Starved: time.Duration(r.lag.chronic.Load()), Unreachable: unreachable}
	if why := r.noExitProof.Load(); why != nil {
		s.NoExitProof = *why
	}
	return s
}
