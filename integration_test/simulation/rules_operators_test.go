package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const queuedSource = "guarantees.md#queued-pausekind-and-streams"

var operatorRules = []rule{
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
		"leftover-message", queuedSource,
		"Queued lists messages that are waiting, and none that is done.",
		(*checker).checkLeftovers,
	},
	{
		"rewind-misses", "guarantees.md#publish-and-subscribe",
		"RewindGroup skips no event.",
		(*checker).checkRewinds,
	},
	{
		"skipped-event-runs", "guarantees.md#publish-and-subscribe",
		"SkipGroup repeats no event, and those that it skips do not run.",
		(*checker).checkSkips,
	},
	{
		"overview-not-idle", "guarantees.md#handle-pause-and-deadletters",
		"Overview counts as retrying only the messages that are waiting for a retry.",
		(*checker).checkRetryCounts,
	},
	{
		"overview-disagrees", "guarantees.md#handle-pause-and-deadletters",
		"Overview counts the backlog and the dead letters that the lists show.",
		(*checker).checkOverview,
	},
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
		end := k.findPauseEnd(c)
		for _, r := range k.runs {
			if r.handler == c.Kind && c.end.at+k.grace() < r.begin.at && r.begin.at < end {
				k.failAs(k.suffixIfFaulty(c.begin.at, r.begin.at),
					"PauseKind of %s returned nil at %v, but %s starts at %v", c.Kind, c.end, r.messageID, r.begin)
			}
		}
	}
}

func (k *checker) checkDrops() {
	for _, drop := range k.findAccepted(is(program.Drop, program.DropAll)) {
		isPaused := slices.ContainsFunc(k.findAccepted(is(program.Pause), withKind(drop.Kind)), func(pause *call) bool {
			return pause.end.before(drop.begin) && k.findPauseEnd(pause) >= drop.end.at
		})
		if drop.Do == program.DropAll && !isPaused { // A search can miss a message that moves.
			continue
		}
		for _, c := range k.findAccepted(is(program.Start, program.Send)) {
			if drop.Selects(c.Spec) && c.end.at < drop.begin.at && c.Mode == "" {
				k.checkDropped(drop, c)
			}
		}
	}
}

func (k *checker) checkDropped(drop, c *call) {
	var before, after *run
	for _, r := range k.runs {
		if r.ID == c.ID && r.begin.at <= drop.end.at+k.grace() {
			before = r
		} else if r.ID == c.ID && after == nil {
			after = r
		}
	}
	if after == nil || k.mayBeGone(c.ID, c.begin.at, after.begin.at) {
		return
	}
	// A message that is running, suspended or dead is not queued.
	if before != nil && (before.end.at+k.grace() >= drop.begin.at || before.outcome == suspended || before.dies()) {
		return
	}
	// After a fault, a message can have a second copy.
	suffix := k.suffixIfFaulty(c.begin.at, drop.end.at)
	if suffix == "" || drop.Do == program.Drop && before == nil {
		k.failAs(suffix, "%s returned nil at %v, but %s runs at %v", drop.Do, drop.end, c.ID, after.begin)
	}
}

func (k *checker) checkLeftovers() {
	if queued := k.final.queued; len(queued) > 0 {
		k.fail("%d messages stay queued, such as %s (%s)", len(queued), queued[0].ID, queued[0].State)
	}
}

// findEventsBefore returns the events that were published before a group was moved, and that the move applies to.
func (k *checker) findEventsBefore(move *call) []*call {
	return k.findAccepted(is(program.Publish), func(event *call) bool {
		isSubscribed := slices.Contains(program.ListGroups(event.Kind), move.Name)
		return isSubscribed && withKind(event.Kind)(move) && event.end.before(move.begin)
	})
}

func (k *checker) checkRewinds() {
	for _, rewind := range k.findAccepted(is(program.Rewind)) {
		for _, event := range k.findEventsBefore(rewind) {
			if event.begin.at < rewind.position || k.mayBeSkipped(event, rewind.Name, rewind.begin.at, forever) {
				continue
			}
			if !k.anyRun(func(r *run) bool { return r.ID == event.ID && r.group == rewind.Name && rewind.begin.before(r.end) }) {
				k.fail("RewindGroup returned nil at %v, but %s did not handle %s again", rewind.end, rewind.Name, event.ID)
			}
		}
	}
}

func (k *checker) checkSkips() {
	for _, skip := range k.findAccepted(is(program.Skip)) {
		movesGroup := func(c *call) bool { return c.Name == skip.Name }
		if !k.isOrderly(skip.begin.at, skip.end.at+5*second) || k.mayHappen(skip.begin.at, forever, is(program.Rewind), movesGroup) {
			continue
		}
		for _, event := range k.findEventsBefore(skip) {
			handler := program.Subscription(skip.Name, event.Kind)
			if event.end.at >= skip.position || k.mayHappen(0, forever, is(program.Replay), withKind(handler)) {
				continue
			}
			late := k.findRun(func(r *run) bool {
				return r.ID == event.ID && r.handler == handler && r.begin.at > skip.end.at+cancellationDelay
			})
			if late != nil {
				k.fail("SkipGroup returned nil at %v, but %s handles %s at %v", skip.end, handler, event.ID, late.begin)
			}
		}
	}
}

func (k *checker) checkRetryCounts() {
	for _, kind := range k.final.overview.Kinds {
		if kind.Retrying > 0 && k.final.isIdle() {
			k.fail("nothing is queued, but Overview counts %d retries of %s", kind.Retrying, kind.Kind)
		}
	}
}

func (k *checker) checkOverview() {
	if unfinished := k.final.listUnfinished(); len(unfinished) > 0 && len(k.final.queued) == 0 {
		k.fail("nothing is queued, but Overview reports %q", unfinished)
	}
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
