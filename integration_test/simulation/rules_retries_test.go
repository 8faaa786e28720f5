package simulation

import (
	"iter"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var retryRules = []rule{
	{
		"runs-twice-at-once", "guarantees.md#handling",
		"A message is not redelivered while its node is alive and connected.",
		(*checker).checkConcurrentRuns,
	},
	{
		"finished-runs-again", "guarantees.md#sending",
		"Only a fault causes a redelivery.",
		(*checker).checkFinishedRuns,
	},
	{
		"leave-repeats", "guarantees.md#handling",
		"If Leave returns nil without a warning, no message that has finished during it runs again, whatever NATS did meanwhile.",
		(*checker).checkConfirmedRuns,
	},
	{
		"dead-runs-again", "guarantees.md#handling",
		"A message that has failed permanently or for the last time becomes a dead letter.",
		(*checker).checkDeadRuns,
	},
	{
		"delay-cut-short", "guarantees.md#handling",
		"A message waits for as long as RetryAfter or Snooze says.",
		(*checker).checkRequestedDelays,
	},
	{
		"wrong-attempt", "guarantees.md#handling",
		"A failure uses up one attempt, and Snooze none.",
		(*checker).checkAttempts,
	},
	{
		"waiting-uses-attempt", "guarantees.md#handling",
		"Waiting for a slot, a limit or the end of a pause uses up no attempt.",
		(*checker).checkFirstAttempts,
	},
	{
		"crash-uses-attempt", "guarantees.md#handling",
		"A crash uses up no attempt, and neither does any other fault.",
		(*checker).checkAttemptsAfterFaults,
	},
	{
		"dead-without-cause", "guarantees.md#handling",
		"A message becomes a dead letter after its last attempt, a permanent error or repeated crashes.",
		(*checker).checkDeadLetterCauses,
	},
	{
		"poison-takes-neighbor", "guarantees.md#handling",
		"A poison message becomes a dead letter, and takes no other message with it.",
		(*checker).checkNeighborsOfPoison,
	},
}

// succession is two consecutive runs of a message.
type succession struct {
	previous, next *run
	suffix         string // for the name of a violation
}

// listSuccessions yields the consecutive runs of each message, except where an operator explains anything, or a
// fault that has had the given effect on the message.
func (k *checker) listSuccessions(excused effect) iter.Seq[succession] {
	return func(yield func(succession) bool) {
		latest := map[[2]string]*run{}
		for _, r := range k.runs {
			message := [2]string{r.handler, r.messageID}
			s := succession{previous: latest[message], next: r}
			latest[message] = r
			if s.previous == nil || k.mayStartOver(s) || k.isDisturbed(s, excused) {
				continue
			}
			if isJobKind(r.handler) && r.Mode == "" && len(k.findCalls(creates, withID(r.ID))) > 1 {
				s.suffix = "-after-repeated-start"
			}
			if !yield(s) {
				return
			}
		}
	}
}

func (k *checker) mayStartOver(s succession) bool {
	from, to := s.previous.begin.at, s.next.begin.at
	if !isJobKind(s.next.handler) {
		return k.mayBeRepeatedEvent(s.next) || k.mayBeMadeDeadLetter(s.next.handler, s.next.ID, to)
	}
	return k.mayBeGone(s.next.messageID, from, to) && k.mayHappen(from, to, is(program.Start), withID(s.next.ID))
}

// isDisturbed reports whether a fault has touched the previous run, has left a copy of the message, or has cut off the
// node that had taken the message for the next run.
func (k *checker) isDisturbed(s succession, e effect) bool {
	// The messages that a selector has put into the mailbox of a lost node move on from the oldest unfinished one.
	if s.next.To == program.Chosen && k.excuses(movedMail, k.allows(eviction, anyMember, s.previous.begin.at, s.next.begin.at)) {
		return true
	}
	id := s.next.ID
	if s.next.Every > 0 {
		id = s.next.messageID
	}
	return k.touches(e, s.previous) || k.mayHaveCopy(id, s.next.handler, s.previous.begin) || k.mayBeStale(s.next) ||
		k.Pool > 0 && k.allows(overlap, onNodes(s.next.process.id), s.previous.begin.at, s.next.begin.at)
}

func (k *checker) checkConcurrentRuns() {
	for s := range k.listSuccessions(overlap) {
		if k.finds(s.next.begin.before(s.previous.end)) {
			k.failAs(s.suffix, "%s starts at %v and at %v", s.next.messageID, s.previous.begin, s.next.begin)
		}
	}
}

func (k *checker) checkFinishedRuns() {
	for s := range k.listSuccessions(redelivery) {
		if k.finds(s.previous.finishes()) {
			k.failAs(s.suffix, "%s ended at %v, and runs again at %v", s.next.messageID, s.previous.end, s.next.begin)
		}
	}
}

func (k *checker) checkConfirmedRuns() {
	for s := range k.listSuccessions(0) {
		p := s.previous.process
		isConfirmed := p.hasLeft && !p.hasWarned && s.previous.end.at > p.draining
		isRepeat := s.previous.end.before(s.next.begin) // The rule runs-twice-at-once judges a run that began earlier.
		if isConfirmed && isRepeat && k.finds(s.previous.finishes()) {
			k.fail("%s ended at %v while %s was leaving, and runs again at %v", s.next.messageID, s.previous.end, p.id, s.next.begin)
		}
	}
}

func (k *checker) checkDeadRuns() {
	for s := range k.listSuccessions(redelivery) {
		from, to := s.previous.begin.at, s.next.begin.at
		mayBeRevived := k.mayHappen(from, to, is(program.Replay), withKind(s.next.handler)) ||
			k.mayHappen(from, to, is(program.Retry, program.SkipUndo), withID(s.next.ID))
		if k.finds(s.previous.dies() && !mayBeRevived) {
			k.failAs(s.suffix, "%s failed for good at %v, and runs again at %v", s.next.messageID, s.previous.end, s.next.begin)
		}
	}
}

func (k *checker) checkRequestedDelays() {
	for s := range k.listSuccessions(redelivery) {
		if s.previous.dies() || s.previous.delay == 0 || k.mayBeExpedited(s.next, s.previous.end.at) {
			continue
		}
		if k.finds(s.next.begin.at < s.previous.end.at+s.previous.delay-rounding) {
			k.failAs(s.suffix, "%s asked for %v at %v, and runs at %v", s.next.messageID, s.previous.delay, s.previous.end, s.next.begin)
		}
	}
}

func (k *checker) checkAttempts() {
	for s := range k.listSuccessions(redelivery) {
		want := s.previous.attempt
		if s.previous.outcome == failed && !s.previous.dies() {
			want++
		} else if s.previous.outcome != snoozed {
			continue
		}
		if k.finds(s.next.attempt != want) {
			k.failAs(s.suffix, "attempt %d of %s has %s, and attempt %d follows at %v",
				s.previous.attempt, s.next.messageID, s.previous.outcome, s.next.attempt, s.next.begin)
		}
	}
}

func (k *checker) checkFirstAttempts() {
	for _, r := range k.runs {
		followsFailure := func(other *run) bool {
			return other.messageID == r.messageID && other.handler == r.handler && other.begin.before(r.begin)
		}
		if !k.anyRunOrReplay(followsFailure) && k.finds(r.attempt > 1) {
			k.fail("the first run of %s, at %v, is attempt %d", r.messageID, r.begin, r.attempt)
		}
	}
}

func (k *checker) checkAttemptsAfterFaults() {
	for i, r := range k.runs {
		failures := 0
		isTouched := false
		for _, other := range slices.Concat(k.runs[:i], k.replays) {
			if other.messageID != r.messageID || other.handler != r.handler {
				continue
			}
			isTouched = isTouched || k.touches(redelivery, other)
			if other.isReplay || other.outcome == failed || other.outcome == interrupted || other.outcome == permanent {
				failures++
			}
		}
		if isTouched && k.finds(r.attempt > failures+1) {
			k.fail("%s has failed %d times, but its run at %v is attempt %d", r.messageID, failures, r.begin, r.attempt)
		}
	}
}

func (k *checker) checkDeadLetterCauses() {
	for _, letter := range k.final.dead {
		if !k.mayHaveCrashedOut(letter.ID, sinceEpoch(letter.Died)) {
			k.checkHasFailed(letter)
		}
	}
}

// checkNeighborsOfPoison does not count the crashes that a poison message has caused against the other messages.
func (k *checker) checkNeighborsOfPoison() {
	first := k.findRun(func(r *run) bool { return isPoison(r.Spec) })
	if first == nil {
		return
	}
	hasOtherCause := func(w window) bool {
		return !k.anyRun(func(r *run) bool { return isPoison(r.Spec) && r.end.at == w.from })
	}
	for _, letter := range k.final.dead {
		faults := k.findWindows(redelivery, anyMember, first.begin.at, sinceEpoch(letter.Died))
		if !k.excuses(crashLimit, slices.ContainsFunc(faults, hasOtherCause)) {
			k.checkHasFailed(letter)
		}
	}
}

func isPoison(s program.Spec) bool { return s.Performs(program.Poison) }

func (k *checker) checkHasFailed(letter cluster.DeadLetter) {
	hasFailed := k.anyRunOrReplay(func(r *run) bool {
		if r.messageID != letter.ID && r.messageID != nameCopy(letter.ID, letter.Node) || r.handler != letter.Kind {
			return false
		}
		if r.isReplay { // Its undos follow it, and a fault can make them fail.
			return r.isLast && k.allows(redelivery, scopeOf(r), r.begin.at, sinceEpoch(letter.Died))
		}
		return r.dies()
	})
	hasCause := hasFailed || k.hasInvoiceDied(letter.ID) || k.hasCartDied(letter.ID) ||
		k.mayBeMadeDeadLetter(letter.Kind, letter.ID, forever)
	if k.finds(!hasCause && !k.hasSeen(letter.ID, undoFails) && !isPoison(k.findSpec(letter.ID))) {
		k.fail("%s is a dead letter although no last attempt has failed: %s", letter.ID, letter.Reason)
	}
}
