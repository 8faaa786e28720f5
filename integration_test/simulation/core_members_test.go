package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const membershipSource = "guarantees.md#locks-and-membership"

var membershipRules = []rule{
	{
		"views-differ", membershipSource,
		"All nodes converge on the same members, in View and in Watch.",
		(*checker).checkViews,
	},
	{
		"member-missing", membershipSource,
		"A live node is a member with its latest metadata. If it was declared dead, it rejoins by itself.",
		(*checker).checkLiveMembers,
	},
	{
		"false-death", membershipSource,
		"Only a node that hangs or is cut off for over 8 s is declared dead while it lives. A NATS outage is no reason.",
		(*checker).checkDeaths,
	},
	{
		"id-shared", membershipSource,
		"At most one live process has a given node ID.",
		(*checker).checkTwins,
	},
	{
		"join-fails", "concepts.md#the-life-cycle-of-a-node",
		"Join succeeds while NATS works, also right after a crash of the previous process with the ID.",
		(*checker).checkJoins,
	},
	{
		"leave-interrupts", "guarantees.md#handling",
		"Leave waits for running handlers.",
		(*checker).checkShutdowns,
	},
	{
		"leaving-node-starts", "guarantees.md#handling",
		"Leave hands over the messages that have not started, even while it waits for a leader function.",
		(*checker).checkLateStarts,
	},
	{
		"wrong-node", "messaging.md#targets",
		"A message or a call reaches only the nodes that its target names or its selector matches.",
		(*checker).checkTargets,
	},
}

// death is the news that a live process was declared dead.
type death struct {
	victim, witness *process
	at              duration
}

// finalView is what a process knows about the members of a cluster at rest.
type finalView struct {
	process *process
	cluster.View
	watched map[string]string
}

func describeMember(index int, label string) map[string]string {
	return map[string]string{"zone": program.ZoneOf(index), "label": label}
}

func selectZone(zone string) []cluster.Selector {
	if zone == "" {
		return nil
	}
	return []cluster.Selector{cluster.Where("zone = " + zone)}
}

func summarizeMember(m cluster.Member) string { return fmt.Sprint(m.Incarnation, m.State, m.Metadata) }

func (w *world) watchMembers(ctx context.Context, p *process) {
	for e := range p.node.Watch(ctx) {
		w.mu.Lock()
		switch e.Kind {
		case cluster.Synced:
		case cluster.Lost:
			w.recordDeathLocked(p, e.Member)
			go w.lookForDeadHolder(ctx, p, e.Member)
			delete(p.watched, e.Member.ID)
		case cluster.Left:
			delete(p.watched, e.Member.ID)
		default:
			p.watched[e.Member.ID] = summarizeMember(e.Member)
		}
		w.mu.Unlock()
	}
}

func (w *world) recordDeathLocked(witness *process, m cluster.Member) {
	logf("%s: sees %s lost: %s", witness.id, m.ID, m.Reason)
	for _, p := range w.processes {
		isOwnIncarnation := p.id == m.ID && sinceEpoch(m.Started) >= p.started-rounding
		if isOwnIncarnation && !p.isDead && !witness.isDead {
			w.deaths = append(w.deaths, death{p, witness, now()})
		}
	}
}

// runTwin starts a process that competes with others for one node ID.
func (w *world) runTwin(op program.Op) {
	w.mu.Lock()
	p := w.newProcessLocked(twinIndex, program.Twin)
	w.mu.Unlock()
	defer p.enterMachine()()
	err := w.connect(p)
	w.recordJoin(p, err)
	if err == nil && op.After > 0 {
		w.disturbProcess(p, program.Op{Do: program.Cut, For: op.After})
	}
	if err == nil && wait(p.node.Done(), op.For) {
		w.leave(p)
	}
	if n, wasAlive := w.bury(p); wasAlive && n != nil {
		_ = n.Close()
		n.Conn().Close()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.isOusted = err == nil && errors.Is(p.node.Err(), cluster.ErrNodeTaken)
	w.endAbsenceLocked(p.id)
}

func (v finalView) summarize() map[string]string {
	members := map[string]string{}
	for _, m := range v.Members {
		members[m.ID] = summarizeMember(m)
	}
	return members
}

func (k *checker) checkViews() {
	for _, v := range k.views {
		want := k.views[0].summarize()
		if k.finds(v.Stale || !maps.Equal(v.summarize(), want) || !maps.Equal(v.watched, want)) {
			k.fail("at rest, %s sees %v (stale: %v) and has watched %v, while %s sees %v",
				v.process.id, v.summarize(), v.Stale, v.watched, k.views[0].process.id, want)
		}
		if _, isListed := want[program.Twin]; isListed {
			k.fail("at rest, %s is still a member", program.Twin)
		}
	}
}

func (k *checker) checkLiveMembers() {
	for _, v := range k.views {
		p := v.process
		m, found := k.views[0].Member(p.id)
		if p.index != observer && k.finds(!found || m.State != cluster.Online) {
			k.fail("%s is running, but at rest it is not online", p.id)
		}
		var stored stamp // by when the final label was set
		for _, c := range k.findCalls(is(program.Relabel), withID(m.Metadata["label"])) {
			stored = c.end
		}
		for _, c := range k.findAccepted(is(program.Relabel)) {
			if c.process == p && k.finds(stored.before(c.begin)) {
				k.fail("%s set the label %s at %v, but at rest it has %v", p.id, c.ID, c.end, m.Metadata)
			}
		}
	}
}

func (k *checker) checkDeaths() {
	isFalse := func(d death) bool {
		earliest := d.at // The witness may have heard of it late.
		for _, w := range slices.Backward(k.findWindows(overlap, onNodes(d.witness.id), 0, d.at)) {
			if earliest <= w.until+stall {
				earliest = min(earliest, w.from)
			}
		}
		wasLong := k.isInLongOutage(d.victim.id, d.at) || k.isInLongOutage(d.victim.id, earliest)
		return !wasLong || !k.allows(eviction, onNodes(d.victim.id), earliest, d.at)
	}
	for _, p := range k.lives {
		i := slices.IndexFunc(k.deaths, func(d death) bool { return d.victim == p && isFalse(d) })
		if anyMember(p.id) && k.finds(i >= 0) {
			k.fail("%s is alive and connected, but %s sees it declared dead at %v", p.id, k.deaths[i].witness.id, k.deaths[i].at)
		}
	}
}

// checkTwins allows a process to take the ID of one that is cut off, which must stop once it has recovered.
func (k *checker) checkTwins() {
	for _, first := range k.lives {
		if first.isOusted && k.finds(!k.allows(eviction, onNodes(first.id), first.started, first.stopping)) {
			k.fail("%s is alive and connected, but loses its ID to another process at %v", first.id, first.stopping)
		}
		for _, p := range k.lives {
			if p == first || p.id != first.id || first.joinErr != nil || !first.isUp(p.joined, p.joined) {
				continue
			}
			until := min(first.stopping, p.stopping)
			isTakeover := k.allows(eviction, onNodes(p.id), p.started, p.joined) && k.allows(delay, onNodes(p.id), until, until)
			if k.finds(p.joinErr == nil && !isTakeover) {
				k.fail("two processes have the ID %s from %v to %v", p.id, p.joined, until)
			}
		}
	}
}

// isDisrupted reports whether a fault other than the absence of a process has touched a scope between two times.
func (k *checker) isDisrupted(in scope, from, to duration) bool {
	return slices.ContainsFunc(k.findWindows(delay, in, from, to), func(w window) bool { return !w.isAbsence() })
}

func (k *checker) checkJoins() {
	for _, p := range k.lives {
		if p.index != twinIndex && p.joined != never.at && !k.isDisrupted(onNodes(p.id), p.started, p.joined) && k.finds(p.joinErr != nil) {
			k.fail("%s cannot join at %v: %v", p.id, p.joined, p.joinErr)
		}
	}
}

func (k *checker) checkShutdowns() {
	for _, r := range k.runs {
		p := r.process
		if !p.hasLeft || r.end.at < p.stopping || k.touches(redelivery, r) || k.mayBeWithdrawn(r.Spec, r.begin.at-second, r.end.at) {
			continue
		}
		if k.finds(r.outcome == crashed || r.outcome == interrupted && r.canceled.at <= r.end.at) {
			k.fail("Leave of %s returned nil, but has interrupted %s at %v", p.id, r.messageID, r.end)
		}
	}
}

// resignSlowly is a leader function that delays a graceful shutdown.
func resignSlowly(ctx context.Context, _ cluster.Term) error {
	<-ctx.Done()
	if errors.Is(context.Cause(ctx), cluster.ErrLeaving) {
		sleep(3 * second)
	}
	return nil
}

func (k *checker) checkLateStarts() {
	for _, r := range k.runs {
		p := r.process
		if !p.hasLeft || r.end.at < p.stopping {
			continue
		}
		windows := k.findWindows(delay, anyNode, p.stopping, r.begin.at)
		isDelayed := slices.ContainsFunc(windows, func(w window) bool { return w.verb != program.Leave })
		if !isDelayed && k.finds(r.begin.at > p.stopping+second+k.grace()) {
			k.fail("%s starts %s at %v, although it has been leaving since %v", p.id, r.messageID, r.begin, p.stopping)
		}
	}
}

func (k *checker) checkTargets() {
	check := func(s program.Spec, p *process, at stamp) {
		if s.To+s.Zone != "" && k.finds(!s.Addresses(p.index)) {
			k.fail("%s is for the node %q in the zone %q, but %s runs it at %v", s.ID, s.To, s.Zone, p.id, at)
		}
	}
	for _, r := range k.runs {
		// The dead letter of a node that is gone or retired is replayed on another one.
		findsNodeGone := func(c *call) bool { return r.To != "" && k.allows(delay, onNodes(r.To), c.begin.at, c.end.at) }
		mayBeRedirected := k.mayHappen(0, r.begin.at, is(program.Replay), withKind(r.handler), findsNodeGone)
		if !mayBeRedirected && !k.mayBeRetired(r.To, r.begin.at, cluster.MailReroute, cluster.MailDeadLetter) {
			check(r.Spec, r.process, r.begin)
		}
	}
	for _, a := range k.answers {
		check(a.Spec, a.process, a.begin)
	}
}
