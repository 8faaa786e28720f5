package simulation

import (
	"cmp"
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const neverRests = "never-rests"

var progressRules = []rule{
	{
		neverRests, "guarantees.md#sending",
		"Once the faults are over, all work ends.",
		func(k *checker) {
			if k.finds(!k.rested) {
				k.fail("handlers keep starting, or the cluster cannot be read")
			}
		},
	},
	{
		"goroutine-leak", "guarantees.md#handling",
		"No goroutine of a node outlives Leave or Close.",
		func(k *checker) {
			if k.finds(k.leaked != "") {
				k.fail("%s", k.leaked)
			}
		},
	},
	{
		"stalls-after-send", "guarantees.md#keys",
		"A message starts when it is due, unless a limit, a pause or an earlier message of its key holds it back.",
		(*checker).checkFirstRunsStart,
	},
	{
		"stalls-after-backoff", "guarantees.md#handling",
		"A failed message is retried when its backoff is over, or when an operator says so.",
		(*checker).checkRetriesStart,
	},
	{
		"stalls-after-wait", jobsSource,
		"A suspended job resumes when its timer fires, its signal arrives or its children have ended.",
		(*checker).checkJobsResume,
	},
	{
		"stalls-after-crash", "guarantees.md#sending",
		"If the node that has a message crashes, another node runs it promptly, however long it has been running.",
		(*checker).checkFailovers,
	},
}

// stall is how long a message may be due while nothing holds it back.
const stall = 8 * second

// hold is a period in which work may have to wait. The rules do not model slots and limits, so a handler that runs
// anywhere in the cluster holds everything back, and so does any pause. But a throttled kind delays no other, and a
// pause delays no mail or broadcast of another kind.
type hold struct {
	key      string // the key and the group that it applies to, or "" for all work
	group    string // if the cause is the pause of a subscription, which delays no other group
	paused   string // the kind, if the cause is a pause
	handler  string // if the cause is a running handler
	from, to duration
}

// listHolds returns the holds in the order in which they begin.
func (k *checker) listHolds() (holds []hold) {
	if k.Late > 0 {
		holds = append(holds, hold{to: k.findAllJoined()})
	}
	for _, r := range k.runs {
		holds = append(holds, hold{handler: r.handler, from: r.begin.at, to: r.end.at})
		if r.Key != "" && !r.releasesKey() {
			holds = append(holds, hold{key: r.Key + r.group, from: r.end.at, to: k.findBackoffEnd(r)})
		}
	}
	// A replay or an undo that fails blocks the job's key for a backoff.
	for _, r := range k.replays {
		holds = append(holds, hold{from: r.begin.at, to: r.end.at + k.Backoff})
	}
	for m := range k.listMarks(undoBegins) {
		holds = append(holds, hold{from: m.at, to: m.at + m.timeout + k.Backoff})
	}
	for _, c := range k.findCalls(is(program.PauseNode)) {
		holds = append(holds, hold{paused: c.Kind, group: findGroup(c.Kind), from: c.begin.at, to: c.begin.at + c.For})
	}
	for _, c := range k.findCalls(is(program.Pause)) {
		end := forever
		for _, resume := range k.findAccepted(is(program.Resume), withKind(c.Kind)) {
			if resume.begin.at >= c.end.at {
				end = min(end, resume.end.at)
			}
		}
		holds = append(holds, hold{paused: c.Kind, group: findGroup(c.Kind), from: c.begin.at, to: end})
	}
	return sortHolds(holds)
}

// listSkipHolds returns a hold for the moment at which each keyed tick was skipped, until which it has blocked its key. They
// are not part of listHolds, where a skip would excuse itself.
func (k *checker) listSkipHolds() (holds []hold) {
	for _, s := range k.skips {
		if key := k.findSpec(s.schedule).Key; key != "" {
			holds = append(holds, hold{key: key, from: s.at, to: s.at})
		}
	}
	return holds
}

// findGroup returns the group of a subscription, or "" for any other kind.
func findGroup(kind string) string {
	if group, _, isSubscription := strings.Cut(kind, ".on."); isSubscription {
		return group
	}
	return ""
}

func sortHolds(holds []hold) []hold {
	slices.SortStableFunc(holds, func(a, b hold) int { return cmp.Compare(a.from, b.from) })
	return holds
}

// findBackoffEnd returns until when a failed run blocks its key.
func (k *checker) findBackoffEnd(r *run) duration {
	end := r.end.at + k.findWriteDelay(r.end.at) + max(r.delay, k.Backoff)
	for _, c := range k.findAccepted(is(program.Cancel, program.CancelTree, program.Drop), withID(r.ID), withKind(r.handler)) {
		if r.Mode == "" && c.begin.at >= r.begin.at && !k.touchesCall(c) && !k.touches(redelivery, r) {
			end = min(end, c.end.at)
		}
	}
	return end
}

// findNextRun returns the first run of a message that begins after a cause. It returns nil if there is none, or if an
// operator may have brought that run about.
func (k *checker) findNextRun(messageID, handler string, cause stamp) *run {
	r := k.findRun(func(r *run) bool { return r.messageID == messageID && r.handler == handler && cause.before(r.begin) })
	if r == nil || k.mayBeGone(messageID, cause.at, r.begin.at) || k.mayBeMadeDeadLetter(handler, messageID, r.begin.at) {
		return nil
	}
	if r.group != "" && k.mayHappen(0, r.begin.at, is(program.Skip, program.Rewind, program.Replay)) {
		return nil
	}
	if k.countCrashesBefore(r) >= maxCrashes && k.mayHappen(cause.at, r.begin.at, is(program.Replay), withKind(handler)) {
		return nil
	}
	return r
}

// mayBeDelayed reports whether a fault may have delayed a run since a time. Any member can have taken or forwarded its
// message first.
func (k *checker) mayBeDelayed(r *run, since duration) bool {
	return k.allows(delay, anyMember, since, r.begin.at) || k.mayAwaitRepair(r, since)
}

// mayAwaitRepair reports whether a fault since a time may have left a run to the reconciler.
func (k *checker) mayAwaitRepair(r *run, since duration) bool {
	return isJobKind(r.handler) && k.allows(jobRepair, anyNode, since, r.begin.at) && k.mayNeedRepair(r.ID, r.handler, since, r.begin.at)
}

// checkStartsOnTime checks the first run of a message that begins after a cause. A fault holds it back until the
// recovery time is over.
func (k *checker) checkStartsOnTime(holds []hold, messageID, handler string, cause stamp, due duration) {
	r := k.findNextRun(messageID, handler, cause)
	if r == nil {
		return
	}
	effects, in := delay, anyMember
	if k.mayAwaitRepair(r, cause.at) {
		effects, in = delay|jobRepair, anyNode
	}
	holds = slices.Clone(holds)
	for _, w := range k.findWindows(effects, in, cause.at, r.begin.at) {
		holds = append(holds, hold{from: w.from, to: w.until})
	}
	k.checkWasHeld(holds, r, due+k.findWriteDelay(cause.at))
}

// findWriteDelay returns by how much faults may have delayed a write, and so the backoff or the timer that it begins.
func (k *checker) findWriteDelay(at duration) duration {
	stored := at
	for _, w := range k.findWindows(redelivery, anyMember, at, forever) {
		if w.from <= stored+checkpointLag+k.grace() {
			stored = max(stored, w.until)
		}
	}
	return stored - at
}

// checkWasHeld checks that holds explain the time from when a run was due until it began.
func (k *checker) checkWasHeld(holds []hold, r *run, due duration) {
	followsThrottled := func(c *call) bool {
		return r.Key != "" && c.Key == r.Key && c.Do != program.Publish && isThrottled(c.Kind)
	}
	isUnthrottled := !isThrottled(r.handler) && k.Pool == 0 && len(k.findCalls(creates, followsThrottled)) == 0 &&
		!k.isSuspect(r) && !k.followsSuspect(r, due)
	k.countCase()
	free := due
	holds = sortHolds(slices.Concat(holds, k.listSkipHolds()))
	for _, h := range holds { // The run itself is the last hold that counts.
		isForOthers := h.key != "" && h.key != r.Key+r.group || h.group != "" && h.group != r.group
		isMailOfOtherKind := r.To != "" && r.Key == "" && h.paused != "" && h.paused != r.handler
		if isForOthers || isMailOfOtherKind || h.from > r.begin.at || isUnthrottled && h.handler != "" && isThrottled(h.handler) {
			continue
		}
		if h.from-free > max(stall, 50*k.Latency) { // A dispatch takes a dozen round trips, also for a canceled job.
			k.fail("%s is due at %v, and nothing holds it back from %v on, but it runs at %v", r.messageID, due, free, r.begin)
			return
		}
		free = max(free, h.to)
	}
}

// isSuspect reports whether the message of a run has to wait for other suspects, of any kind. According to constants.md, "a
// node runs messages with 3 or more crashes one at a time". A crash also counts against a message that has been redelivered
// after an earlier crash, and has not started again yet.
func (k *checker) isSuspect(r *run) bool {
	first := k.findRun(func(e *run) bool { return e.messageID == r.messageID && e.outcome == crashed })
	if first == nil {
		return false
	}
	crashes := map[duration]bool{}
	for _, e := range k.runs {
		if e.outcome != crashed || e.end.at < first.end.at || !e.end.before(r.begin) {
			continue
		}
		if k.Handles(e.process.index, r.handler) && r.Addresses(e.process.index) { // Only such a node can hold the message.
			crashes[e.end.at] = true
		}
	}
	return len(crashes) >= 3
}

// followsSuspect reports whether a suspect has blocked the key of a run since the run was due.
func (k *checker) followsSuspect(r *run, due duration) bool {
	return r.Key != "" && k.anyRun(func(earlier *run) bool {
		isAhead := earlier.Key == r.Key && earlier.group == r.group && earlier.begin.before(r.begin)
		return isAhead && earlier.begin.at > due && k.isSuspect(earlier)
	})
}

func (k *checker) countCrashesBefore(r *run) (crashes int) {
	for _, earlier := range k.runs {
		if earlier.messageID == r.messageID && earlier.outcome == crashed && earlier.begin.before(r.begin) {
			crashes++
		}
	}
	return crashes
}

// listFirstCreations returns the calls that have stored one message.
func (k *checker) listFirstCreations() []*call {
	return k.findAccepted(is(program.Start, program.Send, program.Publish), func(c *call) bool {
		return c.Mode == "" && k.isFirstCreation(c)
	})
}

func (k *checker) checkFirstRunsStart() {
	holds := k.listHolds()
	for _, c := range k.listFirstCreations() {
		for _, to := range k.listReceivers(c) {
			k.checkStartsOnTime(holds, to.messageID, to.handler, c.begin, c.end.at+c.After)
		}
	}
}

// checkFailovers checks the messages that a crash has interrupted. They must not wait for the node to return.
func (k *checker) checkFailovers() {
	for _, r := range k.runs {
		if r.outcome != crashed {
			continue
		}
		next := k.findNextRun(r.messageID, r.handler, r.end)
		if next == nil {
			continue
		}
		// The node has to return if no other can run the message, or a message that precedes it in its key.
		needsNode := r.To == program.Everyone || k.Omitted != nil ||
			!slices.ContainsFunc(k.listMembers(r.handler), func(i int) bool { return i != r.process.index && r.Addresses(i) })
		holds := k.listHolds()
		for _, w := range k.findWindows(delay, anyMember, r.end.at, next.begin.at) {
			switch isOwn := w.verb == program.Kill && w.from == r.end.at && w.node == r.process.id; {
			case !isOwn, w.name == allCrashed && k.Nodes > 1, w.name == unprovenCrash && isExclusive(r):
				holds = append(holds, hold{from: w.from, to: w.until})
			case needsNode:
				holds = append(holds, hold{from: w.from, to: w.to})
			}
		}
		k.checkWasHeld(holds, next, r.end.at)
	}
}

// isExclusive reports whether a run fails over only when its node is declared dead.
func isExclusive(r *run) bool {
	return r.Key != "" || r.group != "" || r.To != "" || r.Mode != "" || isThrottled(r.handler)
}

func (k *checker) checkRetriesStart() {
	holds := k.listHolds()
	for _, r := range k.runs {
		if !r.dies() && (r.outcome == failed || r.outcome == snoozed) {
			k.checkStartsOnTime(holds, r.messageID, r.handler, r.end, r.end.at+cmp.Or(r.delay, k.Backoff))
		}
	}
	for _, c := range k.findAccepted(is(program.Retry, program.RunNow)) {
		isRunning := k.anyRun(func(r *run) bool {
			return r.ID == c.ID && r.begin.before(c.end) && c.begin.at <= r.end.at+k.grace()
		})
		if !isRunning {
			k.checkStartsOnTime(holds, c.ID, cmp.Or(c.Kind, k.findSpec(c.ID).Kind), c.begin, c.end.at)
		}
	}
}

func (k *checker) checkJobsResume() {
	holds := k.listHolds()
	lastWaits := map[*run]mark{}
	for m := range k.listMarks(waitBegins, awaitBegins, anyBegins) {
		lastWaits[m.run] = m
	}
	for _, r := range k.runs {
		hasUnknownCalls := slices.ContainsFunc(k.calls, func(c *call) bool {
			return c.result == unknown && (c.ID == "" || findRoot(c.ID) == findRoot(r.ID))
		})
		switch m := lastWaits[r]; {
		case r.outcome != suspended:
		case m.what == waitBegins:
			k.checkStartsOnTime(holds, r.messageID, r.handler, r.end, k.findWakeUp(m))
		case m.what == anyBegins:
			k.checkStartsOnTime(holds, r.messageID, r.handler, r.end, k.findFirstCase(m, hasUnknownCalls))
		case !hasUnknownCalls: // One of those could have changed a child.
			due := r.end.at
			for child := range strings.FieldsSeq(m.name) {
				due = max(due, k.findJobEnd(child))
			}
			k.checkStartsOnTime(holds, r.messageID, r.handler, r.end, due)
		}
	}
}

// findWakeUp returns by when the wait that has suspended a run is over.
func (k *checker) findWakeUp(m mark) duration {
	suspension := m.run.end.at
	due := suspension + m.timeout
	for _, c := range k.findAccepted(is(program.Signal), withID(m.run.messageID)) {
		if c.Name == m.name && !k.mayBeGone(c.ID, c.begin.at, suspension) {
			due = min(due, max(suspension, c.end.at))
		}
	}
	return due
}

// findJobEnd returns when a job has ended for the last time, or forever if that is not known.
func (k *checker) findJobEnd(id string) duration {
	if k.hasSeen(id, undoBegins) {
		return forever
	}
	end := forever
	for _, r := range k.runs {
		switch {
		case r.ID != id:
		case r.finishes(), r.dies():
			end = r.end.at
		default:
			end = forever
		}
	}
	for _, c := range k.findAccepted(is(program.Cancel, program.CancelTree, program.Drop), withID(id)) {
		end = min(end, c.end.at)
	}
	return end
}
