package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

const eventsSource = "guarantees.md#events-and-topics"

var eventRules = []rule{
	{
		"rewind-misses", eventsSource,
		"RewindGroup skips no event.",
		(*checker).checkRewinds,
	},
	{
		"rewind-repeats", eventsSource,
		"A rewind delivers each event once, even one that was replayed from a dead letter.",
		(*checker).checkRewindsDeliverOnce,
	},
	{
		"rewind-order", eventsSource,
		"A rewind delivers the events of a key in order.",
		(*checker).checkRewindOrder,
	},
	{
		"skipped-event-runs", eventsSource,
		"SkipGroup repeats no event, and those that it skips do not run.",
		(*checker).checkSkips,
	},
	{
		"dropped-event-runs", queuedSource,
		"Drop and DropAll remove an event from the subscription that they name.",
		(*checker).checkDroppedEvents,
	},
}

// withGroup selects the rewinds and skips of a group.
func withGroup(group string) filter { return func(c *call) bool { return c.Name == group } }

// findEventsBefore returns the events that were published before a group was moved, and that the move applies to.
func (k *checker) findEventsBefore(move *call) []*call {
	return k.findAccepted(is(program.Publish), func(event *call) bool {
		isSubscribed := slices.Contains(program.ListGroups(event.Kind), move.Name)
		return isSubscribed && withKind(event.Kind)(move) && event.end.before(move.begin)
	})
}

func (k *checker) checkRewinds() {
	for _, rewind := range k.findAccepted(is(program.Rewind)) {
		for _, event := range k.listRewound(rewind) {
			isOurs := func(r *run) bool { return r.ID == event.ID && r.group == rewind.Name }
			// The crashes of an unfinished event still count after a rewind, so it can become a dead letter without another run.
			isPoison := k.anyRun(func(r *run) bool { return isOurs(r) && r.outcome == crashed }) &&
				!k.anyRun(func(r *run) bool { return isOurs(r) && r.releasesKey() }) &&
				k.countDeadLetters(program.Subscription(rewind.Name, event.Kind), event.ID) > 0
			if k.excuses(crashLimit, isPoison) || k.mayBeSkipped(event, rewind.Name, rewind.begin.at, forever) {
				continue
			}
			if k.finds(!k.anyRun(func(r *run) bool { return isOurs(r) && rewind.begin.before(r.end) })) {
				k.fail("RewindGroup returned nil at %v, but %s did not handle %s again", rewind.end, rewind.Name, event.ID)
			}
		}
	}
}

func (k *checker) checkSkips() {
	for _, skip := range k.findAccepted(is(program.Skip)) {
		if k.mayHappen(skip.begin.at, forever, is(program.Rewind), withGroup(skip.Name)) {
			continue
		}
		for _, event := range k.findEventsBefore(skip) {
			handler := program.Subscription(skip.Name, event.Kind)
			if event.end.at >= skip.position || k.mayHappen(0, forever, is(program.Replay), withKind(handler)) {
				continue
			}
			late := k.findRun(func(r *run) bool {
				return r.ID == event.ID && r.handler == handler && r.begin.at > skip.end.at && !k.mayBeStale(r)
			})
			if k.finds(late != nil) {
				k.fail("SkipGroup returned nil at %v, but %s handles %s at %v", skip.end, handler, event.ID, late.begin)
			}
		}
	}
}

// listRewound returns the events that a rewind certainly covers.
func (k *checker) listRewound(rewind *call) []*call {
	return slices.DeleteFunc(k.findEventsBefore(rewind), func(event *call) bool { return event.begin.at < rewind.position })
}

// listRunsOfPass returns the runs of an event that only a rewind can have caused: the previous dispatcher has stopped, and
// neither a fault nor another rewind or a replay has interfered yet.
func (k *checker) listRunsOfPass(rewind, event *call) (all []*run) {
	handler := program.Subscription(rewind.Name, event.Kind)
	interferes := func(c *call) bool {
		return c.Do == program.Rewind && c.Name == rewind.Name && c != rewind || c.Do == program.Replay && c.Kind == handler
	}
	wasFinished := false // If so, the previous dispatcher has no reason to start it at the last moment.
	for _, r := range k.runs {
		if r.ID != event.ID || r.handler != handler {
			continue
		}
		if r.begin.before(rewind.begin) {
			wasFinished = r.releasesKey() && r.end.at+k.grace() < rewind.begin.at && !k.touches(redelivery, r) &&
				!k.mayHappen(r.begin.at+1, rewind.begin.at, interferes)
			continue
		}
		isDisturbed := k.allows(delay, anyMember, rewind.begin.at, r.begin.at) || k.touchesCall(rewind) ||
			k.mayHappen(rewind.begin.at, r.begin.at, interferes)
		if (wasFinished || r.begin.at > rewind.end.at+k.grace()) && !isDisturbed {
			all = append(all, r)
		}
	}
	return all
}

func (k *checker) checkRewindsDeliverOnce() {
	for _, rewind := range k.findAccepted(is(program.Rewind)) {
		for _, event := range k.listRewound(rewind) {
			runs := k.listRunsOfPass(rewind, event)
			if i := slices.IndexFunc(runs, (*run).releasesKey); i >= 0 && k.finds(i < len(runs)-1) {
				k.fail("after the rewind at %v, %s finishes %s at %v, and runs it again at %v",
					rewind.end, rewind.Name, event.ID, runs[i].end, runs[i+1].begin)
			}
		}
	}
}

func (k *checker) checkRewindOrder() {
	for _, rewind := range k.findAccepted(is(program.Rewind)) {
		events := k.listRewound(rewind)
		for i, later := range events {
			runs := k.listRunsOfPass(rewind, later)
			if later.Key == "" || len(runs) == 0 {
				continue
			}
			for _, earlier := range events[:i] {
				hasFinished := k.anyRun(func(r *run) bool {
					return r.ID == earlier.ID && r.group == rewind.Name && r.releasesKey() && rewind.begin.before(r.end) && r.end.before(runs[0].begin)
				})
				precedes := earlier.Key == later.Key && earlier.end.before(later.begin)
				if precedes && !k.mayBeSkipped(earlier, rewind.Name, rewind.begin.at, runs[0].begin.at) && k.finds(!hasFinished) {
					k.fail("after the rewind at %v, %s runs %s at %v, before %s", rewind.end, rewind.Name, later.ID, runs[0].begin, earlier.ID)
				}
			}
		}
	}
}

func (k *checker) checkDroppedEvents() {
	for _, drop := range k.listCertainDrops() {
		for _, event := range k.findAccepted(is(program.Publish), func(c *call) bool { return c.end.at < drop.begin.at }) {
			for _, to := range k.listReceivers(event) {
				if drop.Kind == to.handler && (drop.ID == "" || drop.ID == event.ID) {
					k.checkDropped(drop, event, to.handler)
				}
			}
		}
	}
}
