package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const scheduleSource = "guarantees.md#sending"

var scheduleRules = []rule{
	{
		"tick-missed", scheduleSource,
		"On each tick, one node receives the message. With SkipIfBusy, only an earlier tick that is queued or running prevents that.",
		(*checker).checkMissedTicks,
	},
	{
		"tick-repeats", scheduleSource,
		"A tick is one message, regardless of how many nodes declare the schedule.",
		(*checker).checkRepeatedTicks,
	},
	{
		"ticks-overlap", scheduleSource,
		"With SkipIfBusy, a tick is skipped if an earlier one is still queued or running.",
		(*checker).checkTickOverlaps,
	},
	{
		"tick-after-unschedule", scheduleSource,
		"A schedule exists until Unschedule removes it.",
		(*checker).checkRemovedSchedules,
	},
}

// findTick returns when the tick of a run was due.
func findTick(r *run) duration { return (r.sent + rounding) / r.Every * r.Every }

// listFirstTicks returns the first run of each tick's message. A retry has a later Msg.Sent.
func (k *checker) listFirstTicks(schedule string) (first []*run) {
	seen := map[string]bool{}
	for _, r := range k.runs {
		if r.ID == schedule && !seen[r.messageID] {
			seen[r.messageID] = true
			first = append(first, r)
		}
	}
	return first
}

func (k *checker) checkMissedTicks() {
	for _, c := range k.findAccepted(is(program.Schedule)) {
		ticks := k.listFirstTicks(c.ID)
		for due := (c.end.at+second)/c.Every*c.Every + c.Every; due < k.final.begin; due += c.Every {
			if k.mayHappen(c.begin.at, due+second, is(program.Unschedule), withID(c.ID)) {
				break
			}
			isExcused := k.mayMissTicks(due, due+c.Every) ||
				k.mayBeWithdrawn(c.Spec, due, forever) ||
				c.SkipIfBusy && k.mayBeBusy(c, due)
			if isExcused || !k.finds(!slices.ContainsFunc(ticks, func(r *run) bool { return findTick(r) == due })) {
				continue
			}
			suffix := ""
			if k.mayHappen(due-second, due+second, is(program.Schedule, program.Unschedule)) {
				suffix = "-by-rewrite"
			}
			k.failAs(suffix, "the tick of %s at %v does not run", c.ID, due)
		}
	}
}

// mayMissTicks reports whether NATS may have been unable to fire a schedule between two times.
func (k *checker) mayMissTicks(from, to duration) bool {
	return k.excuses(missedTicks, k.allows(delay, onlyNATS, from, to))
}

// mayBeBusy reports whether a schedule may have had a queued or running tick around a time. A tick can wait for a long
// time before it is skipped, so anything that holds work back counts.
func (k *checker) mayBeBusy(schedule *call, at duration) bool {
	isHeld := slices.ContainsFunc(k.listHolds(), func(h hold) bool { return h.from <= at+second && at-second <= h.to })
	isQueued := k.anyRun(func(r *run) bool { return r.ID == schedule.ID && r.sent < at && at-second <= r.end.at })
	return isHeld || isQueued || k.allows(delay, anyMember, at, at+schedule.Every)
}

func (k *checker) checkRepeatedTicks() {
	for _, c := range k.findCalls(is(program.Schedule)) {
		messages := map[duration]string{}
		for _, r := range k.listFirstTicks(c.ID) {
			due := findTick(r)
			// A tick that was missed during a fault is sent late.
			if other := messages[due]; !k.mayMissTicks(due, r.begin.at) && k.finds(other != "") {
				k.fail("the tick of %s at %v runs as %q and as %q", c.ID, due, other, r.messageID)
			}
			messages[due] = r.messageID
		}
	}
}

func (k *checker) checkTickOverlaps() {
	for i, r := range k.runs {
		isSibling := func(other *run) bool { return other.ID == r.ID && k.isStillWanted(other, r.begin.at) }
		if r.SkipIfBusy && k.finds(k.countRivals(i, isSibling) > 0) {
			k.fail("a tick of %s starts at %v while another one runs", r.ID, r.begin)
		}
	}
}

func (k *checker) checkRemovedSchedules() {
	for _, c := range k.findAccepted(is(program.Unschedule)) {
		for _, r := range k.listFirstTicks(c.ID) {
			isLate := r.sent > c.end.at+second && r.attempt == 1 && !k.mayMissTicks(c.begin.at, c.end.at)
			if !k.mayHappen(c.begin.at, r.sent, is(program.Schedule), withID(c.ID)) && k.finds(isLate) {
				k.fail("Unschedule of %s returned nil at %v, but it ticks at %v", c.ID, c.end, r.sent)
			}
		}
	}
}
