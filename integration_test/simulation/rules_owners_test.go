package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const ownershipSource = "guarantees.md#ownership"

// The lockRules check the overlaps and the fencing tokens of tasks and sessions too.
var ownerRules = []rule{
	{
		"task-misplaced", ownershipSource,
		"Every listed task runs on the owner of its key, on which all nodes agree, and no other task runs.",
		(*checker).checkTaskPlacement,
	},
	{
		"task-stays-stopped", "guarantees.md#failures",
		"A task starts promptly when it is listed, and when its node leaves or crashes.",
		(*checker).checkTaskGaps,
	},
	{
		"hung-disk-stops-tasks", "guarantees.md#failures",
		"Tasks run again after the elections that a hung disk causes.",
		(*checker).checkTasksBesideHangs,
	},
	{
		"hung-disk-ends-term", "guarantees.md#failures",
		"With an election timeout of 1 s, a hung disk ends no term on the other copies.",
		(*checker).checkTermsBesideHangs,
	},
	{
		"task-disturbed", ownershipSource,
		"A task is canceled only if its key is removed or gets another owner, and a brief failure of Ready moves no key.",
		(*checker).checkTasksLast,
	},
	{
		"needless-move", ownershipSource,
		"A failure of Ready that all nodes share moves no task.",
		(*checker).checkSharedFailures,
	},
	{
		"handover-too-early", ownershipSource,
		"Unless a node is lost, its successor and Leave wait until a task or a lock holder has returned.",
		(*checker).checkCleanups,
	},
	{
		"unready-node-chosen", ownershipSource,
		"Calls go to an unready node only if no other one is ready, and its tasks move if it stays the only one.",
		(*checker).checkUnreadyNodes,
	},
	{
		"stops-while-online", ownershipSource,
		"A node is no longer Online when Run cancels its function.",
		(*checker).checkStops,
	},
	{
		"lost-lock-unreported", membershipSource,
		"Lock returns an error if the lock was lost.",
		(*checker).checkLostLocks,
	},
	{
		"directory-wrong", membershipSource,
		"Holders lists the locks that are held under their names, and none of a dead node.",
		(*checker).checkDirectory,
	},
}

// These bound when a node publishes a result of Config.Ready, which it polls twice a second.
const (
	readyPoll       = 500 * millisecond
	unreadyAfter    = 2 * second
	readyAgainAfter = 5 * second
	keepTasksFor    = 4 * second
)

func (k *checker) checkTaskPlacement() {
	if len(k.lists) == 0 {
		return
	}
	var running []string
	for _, t := range k.openTerms {
		if key, isTask := strings.CutPrefix(t.Name, taskPrefix); isTask {
			running = append(running, key+" on "+t.process.id)
		}
	}
	slices.Sort(running)
	for _, v := range k.views {
		var want []string
		list := k.lists[len(k.lists)-1]
		for _, key := range list.keys {
			want = append(want, key+" on "+list.findOwner(v.View, key))
		}
		slices.Sort(want)
		if k.finds(!slices.Equal(running, want)) {
			k.fail("at rest, the tasks are %q, but %s expects %q", running, v.process.id, want)
		}
		for _, m := range v.Members {
			if m.Unready || !slices.Contains(m.Spreads, spreadName) {
				k.fail("at rest, %s takes %s for unready (%v), or for no participant", v.process.id, m.ID, m.Unready)
			}
		}
	}
}

// findOwner returns where a key must run in a cluster at rest, whose members are all ready.
func (l taskList) findOwner(v cluster.View, key string) string {
	isMember := func(id string) bool {
		return slices.ContainsFunc(v.Members, func(m cluster.Member) bool { return m.ID == id })
	}
	if isMember(l.nodes[key]) && !isMember(l.hasher) {
		return l.nodes[key]
	}
	owner, _ := v.Owner(spreadName, key)
	return owner.ID
}

func (k *checker) checkTaskGaps() {
	for _, p := range k.lives {
		if len(k.lists) == 0 || !anyMember(p.id) || p.joinErr != nil {
			continue
		}
		for _, key := range steadyKeys {
			k.checkWasTaken(taskPrefix+key, p, max(p.joined, k.lists[0].since), p.stopping)
		}
	}
}

func (k *checker) checkTasksLast() {
	for _, t := range k.listMovedTasks() {
		if k.finds(!k.mayGainOwner(t.end, k.mayAppearUnready)) {
			k.fail("%s is canceled on %s at %v: %v", t.Name, t.process.id, t.end, t.cause)
		}
	}
}

func (k *checker) checkSharedFailures() {
	// A node that joins during a shared failure has no tasks to keep, and gets its share when it recovers.
	hasOwnReason := func(p *process, at duration) bool {
		return k.mayAppearUnready(p, at) && slices.ContainsFunc(k.unready, func(u unreadiness) bool {
			failsAtJoin := u.from <= p.joined+readyPoll && p.started <= u.to
			return u.node == p.id && u.from <= at && (!u.isShared || failsAtJoin)
		})
	}
	for _, t := range k.listMovedTasks() {
		isInSharedFailure := slices.ContainsFunc(k.unready, func(u unreadiness) bool {
			return u.isShared && u.from <= t.end && t.end <= u.to+readyAgainAfter+2*readyPoll
		})
		if isInSharedFailure && k.finds(!k.mayGainOwner(t.end, hasOwnReason)) {
			k.fail("%s is canceled on %s at %v, while all nodes are unready: %v", t.Name, t.process.id, t.end, t.cause)
		}
	}
}

// listMovedTasks returns the terms of tasks that were canceled on a running node although their keys stayed listed
// and kept their assignments.
func (k *checker) listMovedTasks() (moved []*term) {
	for _, t := range k.terms {
		key, isTask := strings.CutPrefix(t.Name, taskPrefix)
		if !isTask || t.end >= t.process.stopping || k.isDisrupted(anyMember, t.end, t.end) {
			continue
		}
		isRemoved := slices.ContainsFunc(k.lists, func(l taskList) bool { return l.since == t.end && !slices.Contains(l.keys, key) })
		hasFailed := key == failingKey && slices.ContainsFunc(k.taskFaults, func(f taskFault) bool { return f.at == t.end })
		if !isRemoved && !hasFailed && !k.mayBeReassigned(key, t.end) {
			moved = append(moved, t)
		}
	}
	return moved
}

// mayBeReassigned reports whether the assignment of a key has just changed, or may have begun or ceased to apply.
func (k *checker) mayBeReassigned(key string, at duration) bool {
	var current taskList
	for _, l := range k.lists {
		if l.since > at {
			break
		}
		differs := l.nodes[key] != current.nodes[key] || l.hasher != current.hasher
		if differs && at <= l.since+k.grace() {
			return true
		}
		current = l
	}

	// The assignments apply once the only member that calls Set is gone.
	stillHashes := func(p *process) bool { return p.id == current.hasher && p.isUp(at, at+millisecond) }
	return current.hasher != "" && !slices.ContainsFunc(k.lives, stillHashes)
}

// mayGainOwner reports whether a key of a running node may move at a time, because a node has just begun to take part
// or its readiness matters. The departure of another node is no reason.
func (k *checker) mayGainOwner(at duration, readinessMatters func(*process, duration) bool) bool {
	return slices.ContainsFunc(k.lives, func(p *process) bool {
		isNew := p.started <= at && at <= max(min(p.joined, p.died), k.lists[0].since)+k.grace()
		return anyMember(p.id) && (isNew || readinessMatters(p, at))
	})
}

// mayAppearUnready reports whether some node may take a process for unready at a time, or have just stopped doing so.
func (k *checker) mayAppearUnready(p *process, at duration) bool {
	var failingFrom, failingTo, publishedUntil duration
	for _, u := range k.unready {
		if u.node != p.id || u.from > at {
			continue
		}
		if u.from > failingTo+readyPoll { // A shorter recovery can go unnoticed.
			failingFrom = u.from
		}
		failingTo = max(failingTo, u.to)
		failsAtJoin := u.from <= p.joined+readyPoll && p.started <= u.to
		if failsAtJoin || failingTo-failingFrom >= unreadyAfter || u.from <= publishedUntil {
			publishedUntil = max(failingTo, p.joined) + readyAgainAfter + 2*readyPoll
		}
	}
	return publishedUntil > 0 && at <= publishedUntil+k.grace()
}

func (k *checker) checkCleanups() {
	for i, t := range k.terms {
		returned := t.end + t.cleanup
		if t.cleanup == 0 || k.isDisrupted(onNodes(t.process.id), t.end, returned) {
			continue
		}
		if t.process.hasLeft && k.finds(t.process.died < returned) {
			k.fail("%s has left at %v, but holds %s until %v", t.process.id, t.process.died, t.Name, returned)
		}
		for _, next := range k.terms[i+1:] {
			if next.Name == t.Name && k.finds(next.begin < min(returned, t.process.died)) {
				k.fail("%s gets %s at %v, but %s returns at %v", next.process.id, t.Name, next.begin, t.process.id, returned)
			}
		}
	}
}

// mustBeAvoided reports whether all nodes know throughout a period that a process is unready, and that another is ready.
func (k *checker) mustBeAvoided(p *process, from, to duration) bool {
	known := from - unreadyAfter - 2*readyPoll - k.grace()
	isAlternative := func(other *process) bool {
		isReady := !k.mayAppearUnready(other, from) && !k.mayAppearUnready(other, to)
		return anyMember(other.id) && other.isUp(known, to) && isReady
	}
	return p.isUp(known, to) && k.isUnready(p.id, known, to) && slices.ContainsFunc(k.lives, isAlternative) &&
		!k.isDisrupted(anyNode, known, to)
}

func (k *checker) checkUnreadyNodes() {
	if len(k.unready) == 0 {
		return
	}
	for _, c := range k.findCalls(is(program.Call)) {
		for _, a := range k.listAnswers(c, reply{}) {
			if c.To == "" && c.Zone == "" && k.finds(k.mustBeAvoided(a.process, c.begin.at, a.begin.at)) {
				k.fail("%s answers %s at %v, although it is not ready", a.process.id, c.ID, a.begin.at)
			}
		}
	}
	for _, u := range k.unready {
		at := u.to - millisecond
		for _, t := range k.terms {
			isRunning := strings.HasPrefix(t.Name, taskPrefix) && t.begin+k.grace() <= at && at < t.end
			if isRunning && k.finds(k.mustBeAvoided(t.process, at-keepTasksFor-readyPoll, at)) {
				k.fail("%s runs %s at %v, although it is not ready", t.process.id, t.Name, at)
			}
		}
	}
}

func (k *checker) checkStops() {
	const announceTimeout = second
	for _, s := range k.stops {
		hasWaited := s.at-s.process.stopping >= announceTimeout
		if !hasWaited && !k.isDisrupted(onNodes(s.process.id), s.at, s.at) && k.finds(s.state == cluster.Online) {
			k.fail("%s is still online when its function is canceled at %v", s.process.id, s.at)
		}
	}
}

func (k *checker) checkLostLocks() {
	for _, t := range k.terms {
		if strings.HasPrefix(t.Name, sessionPrefix) && errors.Is(t.cause, cluster.ErrTermEnded) && k.finds(t.hasSucceeded) {
			k.fail("%s loses %s at %v, and Lock returns nil", t.process.id, t.Name, t.end)
		}
	}
}

func (k *checker) checkDirectory() {
	if !k.Does(program.OpenSession) {
		return
	}
	var listed, held []string
	for _, h := range k.directory {
		listed = append(listed, fmt.Sprint(h.Name, " on ", h.Node, " with ", h.Fence))
	}
	for _, t := range k.openTerms {
		if strings.HasPrefix(t.Name, sessionPrefix) {
			held = append(held, fmt.Sprint(t.Name, " on ", t.process.id, " with ", t.fence))
		}
	}
	slices.Sort(listed)
	slices.Sort(held)
	if k.finds(k.directoryErr != nil || !slices.Equal(listed, held)) {
		k.fail("at rest, the sessions are %q, but Holders returns %q and %v", held, listed, k.directoryErr)
	}
	if k.finds(k.storedSessions > len(held)) {
		k.fail("at rest, the sessions are %q, but the bucket has %d", held, k.storedSessions)
	}
}
