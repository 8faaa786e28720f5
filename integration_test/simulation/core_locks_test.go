package simulation

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var lockRules = []rule{
	{
		"terms-overlap", membershipSource,
		"One node at a time leads or holds a permit of a lock. Its context is canceled before its successor starts.",
		(*checker).checkTermOverlaps,
	},
	{
		"term-fence-decreases", membershipSource,
		"The fencing token increases with every term.",
		(*checker).checkTermFences,
	},
	{
		"term-ends-early", "ownership.md#failure-detection",
		"A node holds a lock until its function returns or the node is lost.",
		(*checker).checkTermsLast,
	},
	{
		"short-outage-ends-term", membershipSource,
		"A disconnect, a stall, a restart or an election of NATS of up to 8 s ends no term.",
		(*checker).checkShortOutages,
	},
	{
		"lock-stays-free", "guarantees.md#failures",
		"A waiting node gets a lock or a leadership promptly when its holder returns, leaves or crashes.",
		(*checker).checkHandovers,
	},
	{
		"holder-invented", membershipSource,
		"ErrLocked means that the lock is held, and Holders names no node that the caller knows to be dead.",
		(*checker).checkHolderClaims,
	},
}

const election = "leader"

// term is one run of the function of a lock, a leader or a task. It ends as soon as its context is canceled.
type term struct {
	program.Op
	process    *process
	fence      uint64
	begin, end duration
	cause      error
	dismiss    context.CancelFunc

	cleanup      duration // how long after end the function of a task or a session returns
	hasSucceeded bool     // Lock has returned nil for a session.
}

func (w *world) holdTerm(ctx context.Context, p *process, held cluster.Term, op program.Op) error {
	w.recordTerm(ctx, p, held, op)
	return nil
}

func (w *world) recordTerm(ctx context.Context, p *process, held cluster.Term, op program.Op) *term {
	ctx, dismiss := context.WithCancel(ctx)
	defer dismiss()
	t := &term{Op: op, process: p, fence: held.Fence(), begin: now(), end: never.at, dismiss: dismiss}
	w.mu.Lock()
	if !p.isDead && held.Held() {
		w.terms = append(w.terms, t)
		logf("%s: holds %s with the token %d", p.id, t.Name, t.fence)
	}
	w.mu.Unlock()
	cause := work(ctx, op.For)
	w.mu.Lock()
	defer w.mu.Unlock()
	t.end = min(now(), p.died)
	if !p.isDead {
		t.cause = cause
		logf("%s: releases %s: %v", p.id, t.Name, cause)
	}
	return t
}

// holderClaim is an answer about a lock whose true state is known.
type holderClaim struct {
	text    string
	isWrong bool
}

func (w *world) recordHolderClaim(p *process, isWrong bool, answer any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holderClaims = append(w.holderClaims, holderClaim{fmt.Sprintf("%s is told at %v: %v", p.id, now(), answer), isWrong})
}

func (w *world) tryUnusedLock(p *process) {
	release := func(context.Context, cluster.Term) error { return nil }
	err := p.node.Lock(context.Background(), "unused-"+rand.Text(), release, cluster.WaitAtMost(0))
	w.recordHolderClaim(p, errors.Is(err, cluster.ErrLocked), err)
}

// lookForDeadHolder lists the holders right after a death, before the purge of the dead node's locks.
func (w *world) lookForDeadHolder(ctx context.Context, p *process, lost cluster.Member) {
	isDead := func() bool { // An incarnation that was merely replaced keeps its locks for its lease.
		m, _ := p.node.View().Member(lost.ID)
		return m.State == cluster.Offline && m.Incarnation == lost.Incarnation
	}
	if !w.Does(program.OpenSession) || !isDead() {
		return
	}

	holders, err := p.node.Holders(ctx)
	if err == nil && isDead() {
		isLost := func(h cluster.Holder) bool { return h.Node == lost.ID && h.Incarnation == lost.Incarnation }
		w.recordHolderClaim(p, slices.ContainsFunc(holders, isLost), holders)
	}
}

func (k *checker) checkHolderClaims() {
	for _, claim := range k.holderClaims {
		if k.finds(claim.isWrong) {
			k.fail("%s", claim.text)
		}
	}
}

func (w *world) dismissLeader() {
	for _, t := range w.copyHistory().terms {
		if t.Name == election {
			t.dismiss()
		}
	}
}

func (k *checker) checkTermOverlaps() {
	for i, t := range k.terms {
		var rivals []string
		for _, other := range k.terms[:i] {
			if other.Name == t.Name && t.begin < other.end {
				rivals = append(rivals, other.process.id)
			}
		}
		if k.finds(len(rivals) >= t.Value) {
			k.fail("%s gets %s at %v, while it is held by %v", t.process.id, t.Name, t.begin, rivals)
		}
	}
}

func (k *checker) checkTermFences() {
	latest := map[string]*term{}
	for _, t := range k.terms {
		previous := latest[t.Name]
		latest[t.Name] = t
		if previous != nil && t.Value == 1 && k.finds(t.fence <= previous.fence) {
			k.fail("%s has the token %d at %v, after %d", t.Name, t.fence, t.begin, previous.fence)
		}
	}
}

func (k *checker) checkTermsLast() {
	for _, t := range k.terms {
		mayBeLost := t.end >= t.process.stopping || k.isDisrupted(onNodes(t.process.id), t.end, t.end)
		if !mayBeLost && k.finds(errors.Is(t.cause, cluster.ErrTermEnded)) {
			k.fail("%s loses %s at %v", t.process.id, t.Name, t.end)
		}
	}
}

func (k *checker) checkShortOutages() {
	for _, t := range k.terms {
		id := t.process.id
		if t.end >= t.process.stopping || !k.isDisrupted(onNodes(id), t.begin, t.end) || k.isInLongOutage(id, t.end) {
			continue
		}
		if k.finds(errors.Is(t.cause, cluster.ErrTermEnded)) {
			k.fail("%s loses %s at %v: %v", id, t.Name, t.end, t.cause)
		}
	}
}

func (k *checker) checkHandovers() {
	for _, c := range k.findCalls(is(program.Lock)) {
		k.checkWasTaken(c.Name, c.process, c.begin.at, c.end.at)
	}
	for _, p := range k.lives {
		if k.Does(program.Resign) && anyMember(p.id) && p.joinErr == nil {
			k.checkWasTaken(election, p, p.joined, p.stopping)
		}
	}
}

// checkWasTaken checks that terms and faults explain the time for which a process has waited for a lock.
func (k *checker) checkWasTaken(name string, p *process, from, to duration) {
	to = min(to, p.stopping)
	holds := []hold{{from: to, to: to}}
	for _, t := range k.terms {
		if t.Name == name {
			holds = append(holds, hold{from: t.begin, to: t.end})
		}
	}
	for _, w := range k.findWindows(delay, anyMember, from, to) {
		// A lock does not wait for its holder to return, unless no member has been there to watch its lease run out.
		if w.isAbsence() && (w.name != allCrashed || !k.mayLackProof(w.fault)) {
			w.until -= w.to - w.from
		}
		holds = append(holds, hold{from: w.from, to: w.until})
	}
	k.countCase()
	for _, h := range sortHolds(holds) {
		if h.from <= to && h.from-from > stall {
			k.fail("%s waits for %s, which nobody holds from %v to %v", p.id, name, from, h.from)
		}
		from = max(from, h.to)
	}
}
