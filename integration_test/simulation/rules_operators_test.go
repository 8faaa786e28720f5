package simulation

import (
	"errors"
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

const queuedSource = "guarantees.md#inspection"

var operatorRules = []rule{
	{
		"false-absence", queuedSource,
		"Nothing is reported as missing, empty or complete unless NATS has confirmed it.",
		(*checker).checkAbsences,
	},
	{
		"runs-while-paused", queuedSource,
		"After PauseKind has returned nil, no handler of the kind starts until ResumeKind.",
		(*checker).checkPauses,
	},
	{
		"dropped-message-runs", queuedSource,
		"Drop and DropAll remove the waiting messages that they match.",
		(*checker).checkDrops,
	},
	{
		"dropped-message-starts", queuedSource,
		"After Drop has returned nil, a keyed message or an event does not start, even if a worker already has it.",
		(*checker).checkDropsAreImmediate,
	},
	{
		"leftover-message", queuedSource,
		"Queued lists messages that are waiting, and none that is done.",
		(*checker).checkLeftovers,
	},
	{
		"dead-letter-ignored", queuedSource,
		"After Queued().DeadLetter has returned nil, the message or event is a dead letter, and does not run.",
		(*checker).checkMadeDeadLetters,
	},
	{
		"overview-not-idle", "guarantees.md#handling",
		"Overview counts as retrying only the messages that are waiting for a retry.",
		(*checker).checkRetryCounts,
	},
	{
		"overview-disagrees", "guarantees.md#handling",
		"Overview counts the backlog and the dead letters that the lists show.",
		(*checker).checkOverview,
	},
}

func (k *checker) checkAbsences() {
	for _, start := range k.findAccepted(is(program.Start), func(c *call) bool { return c.Mode == "" }) {
		follows := func(c *call) bool {
			return start.end.before(c.begin) && !k.mayBeGone(start.ID, start.begin.at, c.end.at)
		}
		for _, c := range k.findCalls(is(program.Get, program.Cancel, program.Signal), withID(start.ID), follows) {
			if k.finds(errors.Is(c.err, jobs.ErrNotFound)) {
				k.fail("Start of %s returned nil at %v, but %s does not find it at %v", c.ID, start.end, c.Do, c.end)
			}
		}
		j, found := k.final.jobs[start.ID]
		for _, c := range k.findAccepted(is(program.List), follows) {
			if isUnchanged := found && sinceEpoch(j.Changed)+second < c.begin.at; isUnchanged && k.finds(!slices.Contains(c.seen, j.ID)) {
				k.fail("%s has not changed since %v, but List omits it at %v", j.ID, sinceEpoch(j.Changed), c.end)
			}
		}
	}
}

// findPauseEnd returns until when a pause is certainly in force.
func (k *checker) findPauseEnd(pause *call) duration {
	end := forever
	for _, c := range k.findCalls(is(program.Resume), withKind(pause.Kind)) {
		if k.settledAt(c) >= pause.begin.at {
			end = min(end, c.begin.at)
		}
	}
	return end
}

func (k *checker) checkPauses() {
	for _, c := range k.findAccepted(is(program.Pause)) {
		k.countCase()
		end := k.findPauseEnd(c)
		for _, r := range k.runs {
			if r.handler == c.Kind && c.end.at+k.grace() < r.begin.at && r.begin.at < end && !k.resumesAfter(c, r) {
				k.failAs(k.suffixIfFaulty(c.begin.at, r.begin.at),
					"PauseKind of %s returned nil at %v, but %s starts at %v", c.Kind, c.end, r.messageID, r.begin)
			}
		}
	}
}

// resumesAfter reports whether a run begins at the very end of a fault that had isolated its node during a call. The node
// has then taken the message before the call, or was declared dead and takes it before it learns of either.
func (k *checker) resumesAfter(c *call, r *run) bool {
	lag := k.grace()
	if isJobKind(r.handler) {
		lag += 2 * second // The node must first repeat the write that begins the run.
	}
	return slices.ContainsFunc(k.faults, func(f fault) bool {
		return f.node == r.process.id && !f.isAbsence() && f.from <= c.end.at && f.to <= r.begin.at && r.begin.at <= f.to+lag
	})
}

func (k *checker) checkDrops() {
	for _, drop := range k.listCertainDrops() {
		for _, c := range k.findAccepted(is(program.Start, program.Send)) {
			if drop.Selects(c.Spec) && c.end.at < drop.begin.at && c.Mode == "" && !isBroadcast(c) {
				k.checkDropped(drop, c, c.Kind)
			}
		}
	}
}

// checkDropsAreImmediate is checkDrops without a grace period, for the messages that a dispatcher assigns.
func (k *checker) checkDropsAreImmediate() {
	for _, drop := range k.findAccepted(is(program.Drop)) {
		first := k.findRun(func(r *run) bool { return r.ID == drop.ID && r.handler == drop.Kind })
		if first == nil {
			k.countCase()
			continue
		}
		isDispatched := !isJobKind(first.handler) && (first.Key != "" || first.group != "")
		if !isDispatched || first.After > 0 || k.mayReturn(first, drop) || k.mayBeStale(first) {
			continue
		}
		if k.finds(first.begin.at > drop.end.at && first.begin.at <= drop.end.at+k.grace()) {
			k.fail("Drop returned nil at %v, but %s starts %s at %v", drop.end, first.handler, drop.ID, first.begin)
		}
	}
}

// listCertainDrops returns the drops that have succeeded. Without a pause, a search can miss a message that moves.
func (k *checker) listCertainDrops() []*call {
	return k.findAccepted(is(program.Drop, program.DropAll), func(drop *call) bool {
		isPaused := slices.ContainsFunc(k.findAccepted(is(program.Pause), withKind(drop.Kind)), func(pause *call) bool {
			return pause.end.before(drop.begin) && k.findPauseEnd(pause) >= drop.end.at
		})
		return !k.excuses(movingMessage, drop.Do == program.DropAll && !isPaused)
	})
}

// checkDropped checks that a handler does not get the message of c after it has been withdrawn.
func (k *checker) checkDropped(drop, c *call, handler string) {
	k.countCase()
	var before, after *run
	for _, r := range k.runs {
		switch {
		case r.ID != c.ID || r.handler != handler:
		case r.begin.at <= drop.end.at+k.grace():
			before = r
		case after == nil:
			after = r
		}
	}
	if after == nil || k.mayBeGone(c.ID, c.begin.at, after.begin.at) || k.mayReturn(after, drop) {
		return
	}
	// A message that is running, suspended or dead is not queued.
	if before != nil && (before.end.at+k.grace() >= drop.begin.at || before.outcome == suspended || before.dies()) {
		return
	}
	// Dropping any message of a job cancels it, so a copy cannot explain its first run.
	mayBeCopy := (before != nil || c.Do != program.Start) && k.mayHaveCopy(c.ID, handler, drop.end)
	// A search does not find a message that was delivered to a node which has failed.
	mayBeHidden := mayBeCopy || k.allows(delay, anyMember, drop.begin.at, drop.end.at)
	if !mayBeHidden || drop.Do != program.DropAll && before == nil && after.group == "" {
		k.fail("%s returned nil at %v, but %s runs %s at %v", drop.Do, drop.end, handler, c.ID, after.begin)
	}
}

// mayReturn reports whether a rewind or a replay explains the run of a message that has been withdrawn.
func (k *checker) mayReturn(r *run, drop *call) bool {
	mayBeReplayed := k.mayHappen(0, r.begin.at, is(program.Replay), withKind(r.handler))
	if r.group == "" {
		return mayBeReplayed && (k.mayBeMadeDeadLetter(r.handler, r.ID, r.begin.at) || k.countCrashesBefore(r) >= maxCrashes)
	}
	return mayBeReplayed || k.mayHappen(drop.begin.at, r.begin.at, is(program.Rewind), withGroup(r.group))
}

func (k *checker) checkMadeDeadLetters() {
	for _, move := range k.findAccepted(is(program.DeadLetter)) {
		mayBeGone := k.mayHappen(move.begin.at, forever, is(program.Replay, program.DropDead), withKind(move.Kind))
		if !mayBeGone && k.countDeadLetters(move.Kind, move.ID) == 0 {
			k.fail("DeadLetter returned nil at %v, but %s has no dead letter of %s", move.end, move.Kind, move.ID)
		}
		k.checkDropped(move, k.findCalls(creates, withID(move.ID))[0], move.Kind)
	}
}

func (k *checker) checkLeftovers() {
	if queued := k.final.queued; k.finds(len(queued) > 0) {
		k.fail("%d messages stay queued, such as %s (%s)", len(queued), queued[0].ID, queued[0].State)
	}
}

func (k *checker) checkRetryCounts() {
	for _, kind := range k.final.overview.Kinds {
		if k.final.isIdle() && k.finds(kind.Retrying > 0) {
			k.fail("nothing is queued, but Overview counts %d retries of %s", kind.Retrying, kind.Kind)
		}
	}
}

func (k *checker) checkOverview() {
	if unfinished := k.final.listUnfinished(); len(unfinished) > 0 && len(k.final.queued) == 0 {
		k.fail("nothing is queued, but Overview reports %q", unfinished)
	}
	k.countCase()
	listed := map[string]int{}
	for _, letter := range k.final.dead {
		listed[letter.Kind]++
	}
	for _, kind := range k.final.overview.Kinds {
		if kind.Dead != listed[kind.Kind] {
			k.fail("Overview counts %d dead letters of %s, and List %d", kind.Dead, kind.Kind, listed[kind.Kind])
		}
	}
}
