package simulation

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

var workflowRules = []rule{
	{
		"step-repeats", jobsSource,
		"Once Step has returned a result, no later attempt executes the step.",
		(*checker).checkStepExecutions,
	},
	{
		"checkpoint-changes", jobsSource,
		"Every later run of a handler gets the same result of a step, and the same outcome of a wait.",
		(*checker).checkCheckpoints,
	},
	{
		"wait-ends-early", jobsSource,
		"A wait lasts until its signal or its timeout, also across crashes.",
		(*checker).checkTimeouts,
	},
	{
		"signal-disagrees", jobsSource,
		"If Signal returns nil, AwaitSignal returns that value and not a timeout.",
		(*checker).checkSignals,
	},
	{
		"await-returns-early", jobsSource,
		"AwaitJobs returns once all of the jobs have ended.",
		(*checker).checkAwaitedChildren,
	},
	{
		"child-missing", jobsSource,
		"A child is retained for as long as its parent waits for it.",
		(*checker).checkMissingChildren,
	},
	{
		"child-survives", jobsSource,
		"CancelWithChildren cancels every descendant.",
		(*checker).checkCanceledTrees,
	},
}

func (k *checker) listMarks(sightings ...sighting) iter.Seq[mark] {
	return func(yield func(mark) bool) {
		for _, m := range k.marks {
			if slices.Contains(sightings, m.what) && !yield(m) {
				return
			}
		}
	}
}

// findEarlierMark returns the first time that the job of m saw something with the same name, if that was before m.
func (k *checker) findEarlierMark(m mark, what sighting) (mark, bool) {
	for earlier := range k.listMarks(what) {
		if !earlier.before(m.stamp) {
			break
		}
		id := m.run.messageID
		if earlier.run.messageID == id && earlier.name == m.name && !k.mayBeGone(id, earlier.at, m.at) {
			return earlier, true
		}
	}
	return mark{}, false
}

func (k *checker) checkStepExecutions() {
	for m := range k.listMarks(stepExecutes) {
		returned, found := k.findEarlierMark(m, stepReturns)
		if !k.finds(found && returned.before(m.run.begin)) {
			continue
		}
		// After a stall or a network partition, two nodes can run the same step.
		if returned.at+k.grace() < m.run.begin.at || !k.allows(overlap, scopeOf(m.run, returned.run), returned.run.begin.at, m.at) {
			k.fail("step %s of %s returned at %v, and executes again at %v", m.name, m.run.messageID, returned.stamp, m.stamp)
		}
	}
}

func (k *checker) checkCheckpoints() {
	for m := range k.listMarks(stepReturns, waitEnds) {
		if first, found := k.findEarlierMark(m, m.what); found && k.finds(first.value != m.value) {
			k.fail("%s of %s was %d at %v, and is %d at %v", m.name, m.run.messageID, first.value, first.stamp, m.value, m.stamp)
		}
	}
}

func (k *checker) checkTimeouts() {
	for m := range k.listMarks(waitEnds) {
		began, found := k.findEarlierMark(m, waitBegins)
		mayBeOlder := k.mayBeGone(m.run.messageID, 0, m.at) // The wait of a deleted job hides the first one of the new job.
		if found && !mayBeOlder && m.value == 0 && k.finds(m.at < began.at+m.timeout-rounding) {
			k.fail("wait %s of %s began at %v, and ran out at %v", m.name, m.run.messageID, began.stamp, m.stamp)
		}
	}
}

func (k *checker) checkSignals() {
	for m := range k.listMarks(waitEnds) {
		id := m.run.messageID
		for _, c := range k.findCalls(is(program.Signal), withID(id)) {
			if c.Name != m.name || k.mayBeGone(id, min(c.begin.at, m.run.begin.at), max(c.end.at, m.at)) {
				continue
			}
			isLost := c.isOK() && m.value != c.value
			isNotRefused := c.result == refused && m.value == c.value
			isNotLate := errors.Is(c.err, jobs.ErrTimeout) && m.value != 0
			if k.finds(isLost || isNotRefused || isNotLate) {
				k.fail("Signal %s=%d to %s returned %v at %v, but the job got %d at %v", c.Name, c.value, id, c.err, c.end, m.value, m.stamp)
			}
		}
	}
}

// mayHaveEnded reports whether a child may have ended before a moment.
func (k *checker) mayHaveEnded(id string, by stamp) bool {
	hasEnded := k.anyRunOrReplay(func(r *run) bool { return r.ID == id && r.end.before(by) && (r.finishes() || r.dies()) })
	return hasEnded || k.mayBeWithdrawn(k.findSpec(id), 0, by.at) || k.mayHaveCrashedOut(id, by.at)
}

func (k *checker) checkAwaitedChildren() {
	for m := range k.listMarks(childEnded) {
		if k.finds(!k.mayHaveEnded(m.name, m.stamp)) {
			k.fail("%s has awaited %s at %v, which has not ended", m.run.messageID, m.name, m.stamp)
		}
	}
}

func (k *checker) checkMissingChildren() {
	for m := range k.listMarks(childEnded, childNotFound) {
		isInFamily := func(c *call) bool { return strings.HasPrefix(c.ID, m.run.messageID) }
		mayHaveExpired := m.at >= 24*hour
		if !mayHaveExpired && !k.mayHappen(0, m.at, is(program.Delete), isInFamily) && k.finds(m.what == childNotFound) {
			k.fail("%s at %v: %s", m.run.messageID, m.stamp, m.name)
		}
	}
}

func (k *checker) checkCanceledTrees() {
	for _, c := range k.listCancellations() {
		survivor := k.findRun(func(r *run) bool {
			isLate := strings.HasPrefix(r.ID, c.ID+"/") && r.begin.at > c.end.at+k.noticeDelay()
			return isLate && !k.mayBeStale(r) && !k.mayAwaitRepair(r, r.begin.at)
		})
		if c.Do != program.CancelTree || !k.finds(survivor != nil) {
			continue
		}
		if !k.mayHappen(0, survivor.begin.at, is(program.Retry, program.Replay)) && !k.mayBeGone(c.ID, 0, survivor.begin.at) {
			k.fail("CancelWithChildren of %s returned nil at %v, but %s runs at %v", c.ID, c.end, survivor.ID, survivor.begin)
		}
	}
}
