package simulation

import (
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// endingRules cover what follows a job. The rules key-overlaps and series-overlaps also apply to a canceled handler.
var endingRules = []rule{
	{
		"waiter-overtakes", jobsSource,
		"A parent that awaits a job waits until its handler has returned and its undos have run.",
		(*checker).checkWaitersFollow,
	},
	{
		"undo-overtakes-child", jobsSource,
		"After CancelWithChildren, the undos of a job wait until the work of its descendants has stopped.",
		(*checker).checkUndosFollow,
	},
	{
		"successor-overtakes-undo", jobsSource,
		"The next run of an ID and the next message of a key wait until the undos of a job have run.",
		(*checker).checkSuccessorsFollow,
	},
	{
		"signal-vanishes", jobsSource,
		"If Signal returns nil, the job receives the value, or its timeline says that no wait has taken it. " +
			"In that case the signal was in time, or the job was in a later wait.",
		(*checker).checkSignalsAreAccountedFor,
	},
}

// mayRunAnew reports whether a job that had stopped may have been retried or replaced by a time.
func (k *checker) mayRunAnew(id string, by duration) bool {
	return k.mayHappen(0, by, is(program.Retry, program.SkipUndo), withID(trimRun(id))) || k.mayHappen(0, by, is(program.Replay)) || k.mayBeGone(id, 0, by)
}

// findUnstopped returns a run of a matching job that is executing at a mark, or that executes an undo after it.
func (k *checker) findUnstopped(m mark, matches func(id string) bool) *run {
	counts := func(r *run, at duration) bool {
		return matches(r.messageID) && !k.mayRunAnew(r.messageID, at) &&
			!k.allows(overlap, scopeOf(r, m.run), min(r.begin.at, m.run.begin.at), at)
	}
	for undo := range k.listMarks(undoBegins, undoSucceeds) {
		if m.before(undo.stamp) && counts(undo.run, undo.at) {
			return undo.run
		}
	}
	return k.findRun(func(r *run) bool {
		return r.begin.before(m.stamp) && m.before(r.end) && counts(r, m.at) && !k.hasTimedOut(r, m.at)
	})
}

func (k *checker) hasTimedOut(r *run, at duration) bool {
	return k.TimeLimit > 0 && at+k.grace() >= r.begin.at+k.TimeLimit
}

func (k *checker) checkWaitersFollow() {
	for m := range k.listMarks(childEnded, anyEnds) {
		child, isJob := strings.CutPrefix(m.winner, "job ")
		if m.what == childEnded {
			child = m.name
		} else if !isJob {
			continue
		}
		if k.finds(k.findUnstopped(m, func(id string) bool { return id == child }) != nil) {
			k.fail("%s has awaited %s at %v, whose work has not stopped", m.run.messageID, child, m.stamp)
		}
	}
}

func (k *checker) checkUndosFollow() {
	for m := range k.listMarks(undoBegins) {
		id := m.run.messageID
		precedes := func(c *call) bool { return c.end.at+k.grace() < m.run.begin.at }
		selects := func(c *call) bool { return c.Selects(m.run.Spec) }
		cancels := k.findAccepted(is(program.CancelTree), withID(id))
		hasOtherCause := k.mayHappen(0, m.at, is(program.Cancel, program.Drop, program.DropAll), selects)
		if len(cancels) == 0 || hasOtherCause && !slices.ContainsFunc(cancels, precedes) || k.mayBeGone(id, 0, max(m.at, cancels[0].end.at)) {
			continue
		}
		if r := k.findUnstopped(m, func(other string) bool { return strings.HasPrefix(other, id+"/") }); k.finds(r != nil) {
			k.fail("undo %s of %s begins at %v, before the work of %s has stopped", m.name, id, m.stamp, r.messageID)
		}
	}
}

func (k *checker) checkSuccessorsFollow() {
	for m := range k.listMarks(undoBegins) {
		id := m.run.messageID
		var last *run // the last one that ran forward
		for _, r := range k.runs {
			if r.messageID == id && r.end.before(m.stamp) {
				last = r
			}
		}
		if last == nil || last.Key == "" && last.Mode == "" || k.mayRunAnew(id, m.at) || k.allows(redelivery, anyMember, last.begin.at, m.at) {
			continue
		}
		// A suspended job holds no key, and one with children may have to wait for their undos.
		hasChildren := slices.ContainsFunc(last.Script, func(a program.Act) bool { return len(a.Children) > 0 })
		holdsKey := last.Key != "" && last.outcome != suspended && (!hasChildren || !k.mayHappen(0, m.at, is(program.CancelTree)))
		next := k.findRun(func(r *run) bool {
			follows := holdsKey && r.Key == last.Key && r.group == "" || last.Mode != "" && r.ID == last.ID
			return follows && r.messageID != id && last.end.before(r.begin) && r.begin.before(m.stamp)
		})
		if k.finds(next != nil) {
			k.fail("%s starts at %v, before undo %s of %s at %v", next.messageID, next.begin, m.name, id, m.stamp)
		}
	}
}

// hasWaitedAgain reports whether a job was suspended between one of its marks and a later moment.
func (k *checker) hasWaitedAgain(m mark, by stamp) bool {
	return k.anyRun(func(r *run) bool {
		return r.messageID == m.run.messageID && r.outcome == suspended && m.before(r.end) && r.end.before(by)
	})
}

func (k *checker) checkSignalsAreAccountedFor() {
	for _, c := range k.findAccepted(is(program.Signal)) {
		timeline, wasRead := k.final.timelines[c.ID]
		if j := k.final.jobs[c.ID]; !wasRead || j.ID != c.ID || j.State != jobs.Done || k.mayBeGone(c.ID, 0, k.final.end) {
			continue
		}
		var isReceived, isLate bool
		for m := range k.listMarks(waitEnds, anyEnds) {
			if m.run.messageID != c.ID {
				continue
			}
			isReceived = isReceived || m.value == c.value && (m.what == waitEnds || m.winner == caseOf(c))
			if _, isRepeated := k.findEarlierMark(m, anyEnds); m.what == anyEnds && !isRepeated {
				isLate = m.winner == timedOut && m.before(c.begin) && !k.hasWaitedAgain(m, c.end)
			}
		}
		isReported := slices.ContainsFunc(timeline, func(e jobs.Event) bool { return e.Type == jobs.EventDropped && e.Name == c.Name })
		switch {
		case k.finds(isReceived == isReported):
			k.fail("signal %s of %s: received is %t, and so is dropped in the timeline", c.Name, c.ID, isReceived)
		case isLate && !isReceived:
			k.failAs("-late", "Signal %s to %s returned nil at %v, after its last wait had timed out", c.Name, c.ID, c.end)
		}
	}
}
