package simulation

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/jobs"
)

// recoveryRules cover Undo and TryStep. The rules for steps check that a stored failure stays the same.
var recoveryRules = []rule{
	{
		"undo-order", jobsSource,
		"Undos run newest first, and each until it has succeeded.",
		(*checker).checkUndoOrder,
	},
	{
		"undo-missed", jobsSource,
		"A job that is canceled or fails for good runs the undos that it has reached.",
		(*checker).checkUndosAreComplete,
	},
	{
		"undo-loses-message", jobsSource,
		"A job whose message is dropped runs the undos that it has reached.",
		(*checker).checkDroppedUndos,
	},
	{
		"undo-without-cause", jobsSource,
		"Undos never run for a suspension, a retry, a shutdown or a success.",
		(*checker).checkUndoCauses,
	},
	{
		"forward-after-undo", jobsSource,
		"Once an undo has begun, the job never runs forward again.",
		(*checker).checkNothingFollowsUndos,
	},
	{
		"skip-has-no-effect", "jobs.md#undo",
		"If SkipUndo returns nil, no later attempt executes the undo, and the job resumes with its other undos.",
		(*checker).checkSkippedUndos,
	},
	{
		"drop-ignores-undo", "internals/job-states.md#actions",
		"Drop refuses the message of a job that is running its undos.",
		(*checker).checkDropsDuringUndos,
	},
	{
		"try-miscounts", "jobs.md#retries-per-step",
		"TryStep makes the attempts of its own policy, and stores the last failure.",
		(*checker).checkTryCounts,
	},
	{
		"try-uses-attempt", "jobs.md#retries-per-step",
		"Between the attempts of TryStep, the job is suspended for the backoff, and its own attempts are not used.",
		(*checker).checkTrySuspensions,
	},
}

// listEarlierMarks returns what the job of m has seen before m, in any run.
func (k *checker) listEarlierMarks(m mark, sightings ...sighting) (all []mark) {
	id := m.run.messageID
	for earlier := range k.listMarks(sightings...) {
		if earlier.run.messageID == id && earlier.before(m.stamp) && !k.mayBeGone(id, min(earlier.run.begin.at, m.run.begin.at), m.at) {
			all = append(all, earlier)
		}
	}
	return all
}

// mustKnow reports whether the run of m cannot be one that a fault has left behind, unaware of an earlier mark.
func (k *checker) mustKnow(m, earlier mark) bool {
	if earlier.at+k.grace() < m.run.begin.at {
		return !k.allows(overlap, onNodes(m.run.process.id), m.run.begin.at, m.at)
	}
	return m.run == earlier.run || !k.allows(redelivery, scopeOf(m.run, earlier.run), min(earlier.at, m.run.begin.at), m.at)
}

// mayForget reports whether a fault may have kept an earlier mark from being stored, or the run of m from reading it.
func (k *checker) mayForget(m, earlier mark) bool {
	return k.allows(redelivery, scopeOf(earlier.run), earlier.run.begin.at, earlier.at) || !k.mustKnow(m, earlier)
}

// hasSeen reports whether a job has ever seen one of some sightings.
func (k *checker) hasSeen(id string, sightings ...sighting) bool {
	return slices.ContainsFunc(k.marks, func(m mark) bool { return m.run.messageID == id && slices.Contains(sightings, m.what) })
}

// hasUndone reports whether an undo of the job of m has succeeded before a moment, or may have been skipped.
func (k *checker) hasUndone(m mark, until stamp) bool {
	if k.mayHappen(0, until.at, is(program.SkipUndo), withID(m.run.messageID), func(c *call) bool { return c.Name == m.name }) {
		return true
	}
	return slices.ContainsFunc(k.marks, func(other mark) bool {
		return other.what == undoSucceeds && other.run.messageID == m.run.messageID && other.name == m.name && other.before(until)
	})
}

func (k *checker) checkUndoOrder() {
	for m := range k.listMarks(undoBegins) {
		id := m.run.messageID
		k.countCase()
		for _, earlier := range k.listEarlierMarks(m, undoReached, undoBegins, undoSucceeds) {
			switch {
			case earlier.what == undoReached && earlier.value > m.value && k.isOwed(earlier) && !k.hasUndone(earlier, m.stamp):
				k.fail("undo %s of %s begins at %v, before the newer undo %s has succeeded", m.name, id, m.stamp, earlier.name)
			case earlier.what == undoBegins && earlier.value < m.value && k.mustKnow(m, earlier):
				k.fail("undo %s of %s begins at %v, after the older undo %s", m.name, id, m.stamp, earlier.name)
			case earlier.what == undoSucceeds && earlier.value == m.value && !k.mayForget(m, earlier):
				k.failAs("-repeats", "undo %s of %s succeeded at %v, and begins again at %v", m.name, id, earlier.stamp, m.stamp)
			}
		}
	}
}

// isOwed reports whether an undo that a handler has reached must run. A crash or a cancellation at that moment can
// prevent it, but only until the next step has had its effect.
func (k *checker) isOwed(reached mark) bool {
	r := reached.run
	guardsEffect := slices.ContainsFunc(k.marks, func(m mark) bool { return m.what == stepExecutes && m.run == r && reached.before(m.stamp) })
	isUndisturbed := !k.touches(redelivery, r) && !k.mayBeWithdrawn(r.Spec, 0, reached.at+k.grace())
	return guardsEffect || !r.isReplay && isUndisturbed
}

func (k *checker) checkUndosAreComplete() {
	for m := range k.listMarks(undoReached) {
		id := m.run.messageID
		j := k.final.jobs[id]
		isClosed := (j.State == jobs.Failed || j.State == jobs.Canceled) && !j.Undoing
		if isClosed && k.isOwed(m) && !k.mayBeGone(id, m.run.begin.at, k.final.end) && k.finds(!k.hasUndone(m, never)) {
			k.fail("%s reached undo %s at %v, and is %s without it", id, m.name, m.stamp, j.State)
		}
	}
}

// hasLostUndoMessage reports whether an operator has dropped the message that the undos of a job need, and the record may
// lack the input for another one: the body is too large, or Start was interrupted.
func (k *checker) hasLostUndoMessage(j jobs.Job) bool {
	s := k.findSpec(j.ID)
	encoded, _ := json.Marshal(body{Spec: s}) // These types cannot fail to encode.
	mayLackInput := len(encoded) > jobrecord.MaxInputBytes || k.hasInterruptedStart(s.ID, forever)
	return j.Undoing && mayLackInput && k.countDeadLetters(j.Kind, j.ID) == 0 &&
		k.mayHappen(0, forever, is(program.Drop, program.DropAll), func(c *call) bool { return c.Selects(s) })
}

func (k *checker) checkDroppedUndos() {
	for _, j := range k.listFinalJobs() {
		mayHaveLostLetter := k.hasSeen(j.ID, undoFails) && k.mayHappen(sinceEpoch(j.Changed), forever, is(program.DropDead), withKind(j.Kind))
		if k.findSpec(j.ID).Performs(program.Undo) && !mayHaveLostLetter && k.finds(k.hasLostUndoMessage(j)) {
			k.fail("the message of %s was dropped, and it stays %s without its undos", j.ID, j.State)
		}
	}
}

func (k *checker) checkSkippedUndos() {
	for _, c := range k.findAccepted(is(program.SkipUndo)) {
		if k.mayBeGone(c.ID, 0, k.final.end) {
			continue
		}
		for m := range k.listMarks(undoBegins) {
			isLater := m.run.messageID == c.ID && c.end.at+k.grace() < m.run.begin.at && !k.mayBeStale(m.run)
			if isLater && k.finds(m.name == c.Name) {
				k.fail("SkipUndo of %s returned nil at %v, but undo %s begins at %v", c.ID, c.end, m.name, m.stamp)
			}
		}
		// The other undos of these jobs fail only because of a fault.
		mayFail := k.allows(redelivery, anyMember, c.begin.at, forever) || k.mayHappen(c.begin.at, c.end.at, is(program.DropDead))
		if j := k.final.jobs[c.ID]; !mayFail && k.finds(j.Undoing && j.State == jobs.Failed) {
			k.fail("SkipUndo of %s returned nil at %v, but the job has not resumed", c.ID, c.end)
		}
	}
}

func (k *checker) checkDropsDuringUndos() {
	for _, c := range k.findCalls(is(program.Drop)) {
		var before, after stamp
		for m := range k.listMarks(undoBegins) {
			switch {
			case m.run.messageID != c.ID:
			case m.at+k.grace() < c.begin.at:
				before = m.stamp
			case c.end.before(m.stamp):
				after = m.stamp
			}
		}
		if before.order == 0 || after.order == 0 || k.mayBeGone(c.ID, 0, after.at) {
			continue
		}
		// A job that has failed in an undo can still have a message, which is a copy of its dead letter.
		mayBeCopy := k.mayHaveCopy(c.ID, c.Kind, c.end) || k.mayHappen(0, c.end.at, is(program.DeadLetter), withID(c.ID))
		hasRunMeanwhile := k.anyRunOrReplay(func(r *run) bool { return r.ID == c.ID && c.begin.before(r.end) && r.begin.before(c.end) })
		if !mayBeCopy && !hasRunMeanwhile && !k.allows(redelivery, anyMember, before.at, c.end.at) && k.finds(c.isOK()) {
			k.fail("Drop of %s returned nil at %v, between attempts of its undos at %v and %v", c.ID, c.end, before, after)
		}
	}
}

func (k *checker) checkUndoCauses() {
	for m := range k.listMarks(undoBegins) {
		id := m.run.messageID
		hasFailed := k.anyRunOrReplay(func(r *run) bool {
			return r.messageID == id && r.end.before(m.stamp) && (r.outcome == rejected || r.dies()) &&
				(!r.isReplay || k.touches(redelivery, r)) // A run that cannot read its job is taken for a replay.
		})
		if !k.mayBeWithdrawn(m.run.Spec, 0, m.at) && !k.mayHaveCrashedOut(id, m.at) && k.finds(!hasFailed) {
			k.fail("undo %s of %s begins at %v, although the job has neither failed nor been canceled", m.name, id, m.stamp)
		}
		if k.final.jobs[id].State == jobs.Done && !k.mayBeGone(id, m.run.begin.at, k.final.end) {
			k.fail("undo %s of %s began at %v, but the job is done", m.name, id, m.stamp)
		}
	}
}

func (k *checker) checkNothingFollowsUndos() {
	for m := range k.listMarks(stepExecutes) {
		if !m.run.Performs(program.Undo) {
			continue
		}
		k.countCase()
		for _, undo := range k.listEarlierMarks(m, undoBegins) {
			if k.mustKnow(m, undo) {
				k.fail("undo %s of %s began at %v, and step %s executes at %v", undo.name, m.run.messageID, undo.stamp, m.name, m.stamp)
			}
		}
	}
}

func (k *checker) checkTryCounts() {
	for m := range k.listMarks(stepReturns) {
		id := m.run.messageID
		if !m.run.Performs(program.TryStep) || k.mayBeGone(id, 0, m.at) {
			continue
		}
		failures := slices.DeleteFunc(k.listEarlierMarks(m, tryFails), func(f mark) bool { return f.name != m.name })
		attempts := len(failures)
		hasGivenUp := m.value < 0
		if !hasGivenUp {
			attempts++
		}
		repeatable := 0
		for _, f := range failures {
			if k.touches(redelivery, f.run) {
				repeatable++
			}
		}
		k.countCase()
		switch {
		case hasGivenUp && attempts <= program.TryRetries, attempts-repeatable > program.TryRetries+1:
			k.fail("step %s of %s returns %d at %v, after %d attempts", m.name, id, m.value, m.stamp, attempts)
		case hasGivenUp && repeatable == 0 && failures[attempts-1].value != -m.value:
			k.fail("step %s of %s returns the failure %d at %v, which is not the last one", m.name, id, -m.value, m.stamp)
		}
	}
}

func (k *checker) checkTrySuspensions() {
	for m := range k.listMarks(tryFails) {
		r := m.run
		hasGivenUp := slices.ContainsFunc(k.marks, func(other mark) bool {
			return other.what == stepReturns && other.run == r && other.name == m.name
		})
		if hasGivenUp || k.touches(redelivery, r) || k.mayBeWithdrawn(r.Spec, 0, r.end.at) {
			continue
		}
		k.countCase()
		if r.outcome != suspended {
			k.fail("step %s of %s failed at %v, and the run is %s instead of suspended", m.name, r.messageID, m.stamp, r.outcome)
		}
		next := k.findRun(func(other *run) bool { return other.messageID == r.messageID && m.before(other.begin) })
		switch {
		case next == nil, k.mayHaveCopy(r.ID, r.handler, next.begin), k.mayBeGone(r.messageID, m.at, next.begin.at):
		case next.attempt > r.attempt:
			k.fail("step %s of %s failed in attempt %d, and attempt %d follows at %v", m.name, r.messageID, r.attempt, next.attempt, next.begin)
		}
		for _, earlier := range k.listEarlierMarks(m, tryFails) {
			isEarly := earlier.name == m.name && m.at < earlier.at+m.timeout/2 // The backoff has jitter.
			if isEarly && !k.mayForget(m, earlier) && !k.mayBeExpedited(r, earlier.at) {
				k.failAs("-backoff", "step %s of %s failed at %v, and again at %v", m.name, r.messageID, earlier.stamp, m.stamp)
			}
		}
	}
}

// hasInterruptedStart reports whether a start with an unknown outcome began before the given time. Such a start may have
// stored the job's record without its message.
func (k *checker) hasInterruptedStart(id string, before duration) bool {
	isInterrupted := func(c *call) bool { return c.result == unknown && c.begin.at < before }
	return len(k.findCalls(creates, withID(id), isInterrupted)) > 0
}

// hasLostFirstMessage reports whether a job has failed because its start was interrupted before it sent the message, and
// no later start has succeeded.
func (k *checker) hasLostFirstMessage(j jobs.Job) bool {
	hasRun := k.anyRun(func(r *run) bool { return r.messageID == j.ID })
	isStarted := len(k.findAccepted(creates, withID(j.ID))) > 0
	isLost := strings.Contains(j.Error, "message is lost") && !hasRun && !isStarted
	return k.excuses(lostInput, isLost && k.hasInterruptedStart(j.ID, forever))
}
