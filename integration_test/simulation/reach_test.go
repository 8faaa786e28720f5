package simulation

import (
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// This file decides which work a fault has touched, and for how long.

// scope selects the nodes on which some work depends. A fault of NATS is in every scope, because the history does not
// say which server has led which stream.
type scope func(node string) bool

func anyNode(string) bool        { return true }
func onlyNATS(string) bool       { return false }
func anyMember(node string) bool { return node != nameMember(observer) && node != program.Twin }

func onNodes(ids ...string) scope {
	return func(node string) bool { return slices.Contains(ids, node) }
}

// scopeOf returns the nodes of some runs. If a run needs a dispatcher or a permit, any member can have provided that.
func scopeOf(runs ...*run) scope {
	var ids []string
	for _, r := range runs {
		if r.Key != "" || r.group != "" || isThrottled(r.handler) {
			return anyMember
		}
		ids = append(ids, r.process.id)
	}
	return onNodes(ids...)
}

// window is the period in which an exception applies to a fault.
type window struct {
	fault
	name    excuse
	effects effect
	until   duration
}

// listWindows applies the table of exceptions to the faults.
func (k *checker) listWindows() (all []window) {
	for _, f := range k.faults {
		if k.rested && f.from >= k.final.end && f.verb == program.Leave { // The world is being shut down.
			continue
		}
		for _, e := range exceptions {
			if !slices.Contains(e.faults, f.verb) {
				continue
			}
			end := k.findRecoveryStart(f)
			if e.isSudden {
				end = f.from
			}
			all = append(all, window{f, e.name, e.effects, end + e.recovery})
		}
		if f.verb == program.Kill && k.mayLackProof(f) {
			all = append(all, window{f, unprovenCrash, delay | eviction, k.findLeaseStart(f) + leaseDelay})
		}
		if (f.verb == program.Kill || k.isFailedLeave(f)) && anyMember(f.node) && k.lacksMembers(f) {
			all = append(all, window{f, allCrashed, delay, f.to + allCrashedDelay})
		}
	}
	return all
}

// findLeaseStart returns from when the lease of a crashed process counts. It starts over whenever no member is left to watch it.
func (k *checker) findLeaseStart(crash fault) duration {
	start := k.findRecoveryStart(crash)
	for _, f := range k.faults {
		if f.isAbsence() && anyMember(f.node) && crash.from <= f.from && f.from <= start+leaseDelay && k.lacksMembers(f) {
			start = max(start, k.findRecoveryStart(f))
		}
	}
	return start
}

// isFailedLeave reports whether a process has exited beside running handlers, which leaves its locks behind as a crash does.
func (k *checker) isFailedLeave(f fault) bool {
	return f.verb == program.Leave && slices.ContainsFunc(k.lives, func(p *process) bool {
		return p.id == f.node && p.stopping == f.from && !p.hasLeft
	})
}

// mayLackProof reports whether the exit of a crashed process may be unproven. Here, the proof is a notice through the
// link of the process, which another fault can stop.
func (k *checker) mayLackProof(crash fault) bool {
	const noticeTime, election = 1500 * millisecond, 9 * second
	return k.NoExitProof || slices.ContainsFunc(k.faults, func(f fault) bool {
		if f.server != 0 {
			f.to += election
		}
		return !f.isAbsence() && f.strikes(crash.node) && f.from <= crash.from+noticeTime && crash.from <= f.to+second
	})
}

// isInLongOutage reports whether faults may have kept a node from renewing its lease for longer than shortOutage, up to
// about a given time. A fault of one of several servers can start an election, whose length the history does not show.
func (k *checker) isInLongOutage(node string, at duration) bool {
	const renewalTime = 2 * second // A node may not get through in a shorter gap.
	from, to := -forever, -forever
	for _, f := range k.faults {
		if f.isAbsence() || !f.strikes(node) || f.from > at {
			continue
		}
		if f.from > to+renewalTime+k.grace() {
			from = f.from
		}
		if f.server != 0 && f.verb != program.StepDown {
			f.to = max(f.to, f.from+shortOutage) + second
		}
		to = max(to, f.to)
	}
	return min(to, at)-from > shortOutage-k.slowness()
}

// slowness is how much longer a reconnect and a renewal take on the slowest link.
func (k *checker) slowness() duration { return 20 * k.Latency }

// findRecoveryStart returns when a fault has ended. A node can recover from it only while NATS works.
func (k *checker) findRecoveryStart(f fault) duration {
	end := f.to
	for _, other := range k.faults {
		if f.node != "" && other.node == "" && other.from <= end+second {
			end = max(end, other.to)
		}
	}
	return end
}

// lacksMembers reports whether every member has been down at some time during a fault.
func (k *checker) lacksMembers(f fault) bool {
	down := map[string]bool{}
	for _, other := range k.faults {
		if other.isAbsence() && anyMember(other.node) && other.from <= f.to && f.from <= other.to {
			down[other.node] = true
		}
	}
	return len(down) == k.Nodes
}

// findWindows returns the windows that allow one of some effects in a scope between two times.
func (k *checker) findWindows(e effect, in scope, from, to duration) (found []window) {
	for _, w := range k.windows {
		if w.effects&e != 0 && w.from <= to+k.grace() && from <= w.until+k.grace() && (w.node == "" || in(w.node)) {
			k.excused[string(w.name)] = true
			found = append(found, w)
		}
	}
	return found
}

// allows reports whether a fault may have had one of some effects in a scope between two times.
func (k *checker) allows(e effect, in scope, from, to duration) bool {
	return len(k.findWindows(e, in, from, to)) > 0
}

// excuses returns whether the condition of an exception holds, and records that the rules have relied on it.
func (k *checker) excuses(name excuse, holds bool) bool {
	if holds {
		k.excused[string(name)] = true
	}
	return holds
}

// touches reports whether a fault may have had an effect on a run, or on the write of its result.
func (k *checker) touches(e effect, r *run) bool {
	return k.allows(e, scopeOf(r), r.begin.at, r.end.at+checkpointLag)
}

// touchesCall reports whether a fault may have made a call repeat a write, or stop between two writes.
func (k *checker) touchesCall(c *call) bool {
	return k.allows(redelivery, onNodes(c.process.id), c.begin.at, c.end.at)
}

// concerns selects the calls that can change or move a message or a job.
func concerns(id, handler string) filter {
	return func(c *call) bool {
		isForAll := c.ID == "" && is(program.DropAll, program.Replay, program.DropDead)(c) && withKind(handler)(c)
		return c.Do != program.Get && (c.ID == id || isForAll)
	}
}

// mayHaveCopy reports whether a fault may have left a second copy of a message before a moment: a write was repeated, or
// a retry was stored without the ack of its original.
func (k *checker) mayHaveCopy(id, handler string, before stamp) bool {
	hasRepeated := func(c *call) bool { return c.begin.before(before) && k.touchesCall(c) }
	return len(k.findCalls(concerns(trimRun(id), handler), hasRepeated)) > 0 || k.anyRunOrReplay(func(r *run) bool {
		isOurs := (r.ID == id || r.messageID == id) && r.handler == handler && r.begin.before(before)
		return isOurs && (r.outcome != crashed || isJobKind(handler)) && k.touches(redelivery, r)
	})
}

// mayBeStale reports whether a run may have begun after its node or its dispatcher had lost the message.
func (k *checker) mayBeStale(r *run) bool {
	return k.allows(overlap, scopeOf(r), r.begin.at, r.begin.at)
}

// mayBeReturning reports whether a fault had canceled an earlier run when another one began. On a node that is cut off or
// frozen, a handler can continue long after that.
func (k *checker) mayBeReturning(earlier, r *run) bool {
	return earlier.canceled.before(r.begin) && k.allows(overlap, scopeOf(earlier, r), earlier.begin.at, r.begin.at)
}

// mayHaveCrashedOut reports whether a message may have reached the limit of crashes by a time.
func (k *checker) mayHaveCrashedOut(id string, by duration) bool {
	var created duration
	if calls := k.findCalls(creates, withID(trimRun(id))); len(calls) > 0 {
		created = calls[0].begin.at
	}
	return k.excuses(crashLimit, len(k.findWindows(redelivery, anyMember, created, by)) >= maxCrashes)
}

// mayNeedRepair reports whether a job may have had to wait for the reconciler between two times, because a fault or a
// deadline has interrupted the writes of a call or a run in its family.
func (k *checker) mayNeedRepair(id, kind string, from, to duration) bool {
	root := findRoot(id)
	isInterrupted := func(c *call) bool {
		if c.begin.at > to || findRoot(nameJobOf(c)) != root && !concerns(id, kind)(c) {
			return false
		}
		completes := func(again *call) bool {
			return c.end.before(again.begin) && again.end.at <= from && !k.touchesCall(again)
		}
		if c.Do == program.Start && c.Mode == "" && len(k.findAccepted(is(program.Start), withID(c.ID), completes)) > 0 {
			return false
		}
		hasExpired := c.Deadline > 0 && c.end.at-c.begin.at >= c.Deadline
		isRecent := from <= c.end.at+c.After+patience
		return c.Do != program.Get && isRecent && (c.result == unknown || hasExpired || k.touchesCall(c))
	}
	isTouched := func(r *run) bool { return findRoot(r.ID) == root && r.begin.at <= to && k.touches(redelivery, r) }
	return slices.ContainsFunc(k.calls, isInterrupted) || k.allows(jobRepair, anyMember, from, to) && k.anyRunOrReplay(isTouched)
}

// nameJobOf returns the ID of the job that a call acts on.
func nameJobOf(c *call) string {
	switch {
	case isCart(c.Name), isInvoice(c.Name):
		return c.Name
	case c.Do == program.Relay, isSending(c):
		return packedPrefix + c.ID
	}
	return c.ID
}

// findRoot returns the ID that was passed to Start for the oldest ancestor of a job.
func findRoot(id string) string {
	root, _, _ := strings.Cut(id, "/")
	return trimRun(root)
}
