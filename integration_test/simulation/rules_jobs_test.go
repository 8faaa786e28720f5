package simulation

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

const jobsSource = "guarantees.md#jobs"

var jobRules = []rule{
	{
		"job-lost", jobsSource,
		"If Start returns nil, Get finds the job for as long as it is retained.",
		(*checker).checkJobsExist,
	},
	{
		"start-drops-body", jobsSource,
		"If the job of an ID has another message, Start returns ErrDuplicate instead of nil.",
		(*checker).checkStartedBodies,
	},
	{
		"job-stuck", jobsSource,
		"A job runs until it is done, has failed or is canceled, also after a crash between any two writes.",
		(*checker).checkJobsEnd,
	},
	{
		"reconciler-hides-loss", "internals/job-states.md#the-reconciler",
		"The reconciler replaces the message of a job only after a fault or an interrupted call. A slow link is no fault.",
		(*checker).checkRepairs,
	},
	{
		"ack-before-outcome", jobsSource,
		"The message of a job is acknowledged only after its outcome is stored.",
		(*checker).checkOutcomesPrecedeAcks,
	},
	{
		"wrong-result", jobsSource,
		"A job has the outcome of one of its runs, or is canceled by a caller.",
		(*checker).checkJobResults,
	},
	{
		"final-state-changes", jobsSource,
		"An ID is one job, however often it is started.",
		(*checker).checkFinalStates,
	},
	{
		"waiting-with-dead-letter", jobsSource,
		"A job whose message is a dead letter has failed.",
		(*checker).checkOpenJobsWithDeadLetters,
	},
	{
		"done-with-dead-letter", jobsSource,
		"A job whose message is a dead letter has failed.",
		(*checker).checkDoneJobsWithDeadLetters,
	},
	{
		"failed-without-dead-letter", jobsSource,
		"A job that has run out of attempts has a dead letter.",
		(*checker).checkFailedJobs,
	},
	{
		"dead-letter-without-job", jobsSource,
		"Deleting a job drops its dead letter.",
		(*checker).checkOrphanedDeadLetters,
	},
	{
		"retry-without-run", jobsSource,
		"A failed job runs again after Retry.",
		(*checker).checkRetriedJobs,
	},
	{
		"deleted-job-returns", jobsSource,
		"A deleted job is gone, and does not run, until its ID is started again.",
		(*checker).checkDeletedJobs,
	},
	{
		"cancel-undone", jobsSource,
		"If Cancel returns nil, the job stays canceled and its result is discarded.",
		(*checker).checkCanceledStates,
	},
	{
		"canceled-job-runs", jobsSource,
		"If Cancel returns nil, no handler starts, and the context of a running one is canceled.",
		(*checker).checkCanceledRuns,
	},
	{
		"series-overlaps", jobsSource,
		"With Coalesce or Reusable, the runs of an ID execute one at a time.",
		(*checker).checkSeriesOverlaps,
	},
	{
		"series-start-lost", jobsSource,
		"With Coalesce, a run begins after every successful Start. With Reusable, one is in progress or begins.",
		(*checker).checkSeriesStarts,
	},
	{
		"list-disagrees", jobsSource,
		"List finds every matching job that does not change during the search.",
		(*checker).checkJobList,
	},
}

func (k *checker) checkJobsExist() {
	for _, c := range k.findAccepted(is(program.Start)) {
		if _, found := k.final.jobs[c.ID]; !k.mayBeGone(c.ID, c.begin.at, k.final.end) && k.finds(!found) {
			k.fail("Start of %s returned nil at %v, but Get does not find it", c.ID, c.end)
		}
	}
}

func (k *checker) checkStartedBodies() {
	isPlain := func(c *call) bool { return c.Mode == "" && c.err == nil }
	for _, c := range k.findAccepted(is(program.Start), isPlain) {
		if k.final.jobs[c.ID].State != jobs.Done || k.mayBeGone(c.ID, c.begin.at, k.final.end) {
			continue
		}
		if k.finds(!k.anyRun(func(r *run) bool { return r.ID == c.ID && r.Redone == c.Redone })) {
			k.fail("Start of %s returned nil at %v, but the job has succeeded with another body", c.ID, c.end)
		}
	}
}

// isStuck reports whether a job has not ended, unless it is only held up by a child.
func (k *checker) isStuck(j jobs.Job) bool { return !j.State.Ended() && !k.final.awaitsOpenChild(j) }

// checkJobsEnd leaves the jobs with a dead letter or a dropped undo to their own rules.
func (k *checker) checkJobsEnd() {
	for _, j := range k.listFinalJobs() {
		if k.countDeadLetters(j.Kind, j.ID) == 0 && !k.hasLostUndoMessage(j) && k.finds(k.isStuck(j)) {
			k.fail("%s stays %s (waits for %q, error %q)", j.ID, j.State, j.WaitsFor, j.Error)
		}
	}
}

func (k *checker) checkRepairs() {
	for _, c := range k.findAccepted(is(program.Start)) {
		repaired := k.final.end
		i := slices.IndexFunc(k.repairs, func(r repair) bool { return trimRun(r.id) == c.ID })
		if i >= 0 {
			repaired = k.repairs[i].at
		}
		if !k.mayNeedRepair(c.ID, c.Kind, 0, repaired) && k.finds(i >= 0) {
			k.fail("the reconciler finds %s without a message at %v", k.repairs[i].id, repaired)
		}
	}
}

// checkOutcomesPrecedeAcks looks for a job that has returned its result, and then needed a new message. After a crash
// before its outcome, the old one must be redelivered.
func (k *checker) checkOutcomesPrecedeAcks() {
	const earliestRepair = 35 * second // The reconciler waits for a minute from the last write of the run.
	for _, r := range k.runs {
		if !isJobKind(r.handler) || r.outcome != done {
			continue
		}
		next := k.findRun(func(other *run) bool { return other.messageID == r.messageID && r.end.before(other.begin) })
		// Without NATS or without space, the message of an outcome that cannot be stored returns as a retry.
		if next == nil || k.allows(delay, onlyNATS, r.begin.at, next.begin.at) {
			continue
		}
		mayBeSentAgain := k.mayHappen(r.begin.at, next.begin.at, is(program.Start, program.Retry, program.SkipUndo), withID(r.ID)) ||
			k.mayHappen(r.begin.at, next.begin.at, is(program.Replay)) ||
			k.mayBeGone(r.messageID, r.begin.at, next.begin.at) ||
			k.mayBeWithdrawn(r.Spec, 0, next.begin.at)
		if !mayBeSentAgain && k.finds(next.sent > r.end.at+earliestRepair) {
			k.fail("%s returned at %v, and runs again at %v with a new message", r.messageID, r.end, next.begin)
		}
	}
}

func (k *checker) checkJobResults() {
	for _, j := range k.listFinalJobs() {
		var value int
		_ = json.Unmarshal(j.Result, &value) // No run returns 0.
		hasEnded := func(how outcome) bool {
			return k.anyRun(func(r *run) bool { return r.messageID == j.ID && r.outcome == how && r.value == value })
		}
		k.countCase()
		switch {
		case j.State == jobs.Done && !hasEnded(done):
			k.fail("no run of %s has returned %s", j.ID, j.Result)
		case j.State == jobs.Failed && j.Code == rejectionCode && !hasEnded(rejected):
			k.fail("no run has rejected %s", j.ID)
		case j.State == jobs.Canceled && j.Error != "merged into another run" && !k.mayBeWithdrawn(k.findSpec(j.ID), 0, forever):
			k.fail("nobody has canceled %s (error %q)", j.ID, j.Error)
		}
	}
}

func (k *checker) checkFinalStates() {
	for _, c := range k.findAccepted(is(program.Get)) {
		then := c.job
		if then.State != jobs.Done && then.State != jobs.Canceled || k.mayBeGone(then.ID, c.begin.at, k.final.end) {
			continue
		}
		if j := k.final.jobs[then.ID]; k.finds(j.State != then.State || !bytes.Equal(j.Result, then.Result)) {
			k.fail("%s was %s with the result %s at %v, and is %q with %s now", then.ID, then.State, then.Result, c.end, j.State, j.Result)
		}
	}
}

func (k *checker) checkOpenJobsWithDeadLetters() {
	for _, j := range k.listFinalJobs() {
		if k.countDeadLetters(j.Kind, j.ID) > 0 && k.finds(k.isStuck(j)) {
			k.fail("%s is %s, and its message is a dead letter", j.ID, j.State)
		}
	}
}

func (k *checker) checkDoneJobsWithDeadLetters() {
	for _, j := range k.listFinalJobs() {
		if j.State == jobs.Done && !k.mayHaveCopy(j.ID, j.Kind, never) && k.finds(k.countDeadLetters(j.Kind, j.ID) > 0) {
			k.fail("%s is done, and has a dead letter", j.ID)
		}
	}
}

func (k *checker) checkFailedJobs() {
	for _, j := range k.listFinalJobs() {
		if j.State != jobs.Failed || j.Code < 500 || k.hasLostUndoMessage(j) {
			continue
		}
		if k.hasLostFirstMessage(j) { // No message exists that could become a dead letter.
			continue
		}
		if !j.Undoing && k.hasSeen(j.ID, undoReached) { // A job that has been undone is final.
			continue
		}
		hasFailed := func(c *call) bool { return !c.isOK() }
		mayBeDropped := k.mayHappen(0, forever, is(program.DropDead), withKind(j.Kind)) ||
			k.mayHappen(0, forever, is(program.Delete), withID(trimRun(j.ID)), hasFailed)
		// After a fault, the message of a failed job can be queued once more before it becomes a dead letter.
		failedAt := sinceEpoch(j.Changed)
		selects := func(c *call) bool { return c.Selects(k.findSpec(j.ID)) }
		mayBeDroppedFromQueue := k.allows(redelivery, anyMember, failedAt, failedAt) &&
			k.mayHappen(failedAt, failedAt+patience, is(program.Drop, program.DropAll), selects)
		if !mayBeDropped && !mayBeDroppedFromQueue && k.finds(k.countDeadLetters(j.Kind, j.ID) == 0) {
			k.fail("%s has failed with %q, but has no dead letter", j.ID, j.Error)
		}
	}
}

func (k *checker) checkOrphanedDeadLetters() {
	for _, letter := range k.final.dead {
		_, found := k.final.jobs[letter.ID]
		if isJobKind(letter.Kind) && !k.mayHaveCopy(letter.ID, letter.Kind, never) && k.finds(!found) {
			k.fail("%s has a dead letter, but Get does not find it", letter.ID)
		}
	}
}

func (k *checker) checkRetriedJobs() {
	for _, c := range k.findAccepted(is(program.Retry)) {
		s, from := k.findSpec(c.ID), c.begin.at
		isExcused := s.Mode != "" ||
			k.mayBeWithdrawn(s, from, forever) ||
			k.mayBeGone(c.ID, from, k.final.end) ||
			k.mayHaveCopy(c.ID, s.Kind, c.end) ||
			k.mayHaveCrashedOut(c.ID, forever)
		if !isExcused && k.finds(!k.anyRunOrReplay(func(r *run) bool { return r.ID == c.ID && from <= r.end.at+k.grace() })) {
			k.fail("Retry of %s returned nil at %v, but the job did not run", c.ID, c.end)
		}
	}
}

func (k *checker) checkDeletedJobs() {
	for _, c := range k.findAccepted(is(program.Delete)) {
		if k.findSpec(c.ID).Mode != "" {
			continue
		}
		k.countCase()
		racesWithReplay := k.mayHappen(c.begin.at, c.end.at, is(program.Retry, program.SkipUndo, program.Replay))
		late := k.findRun(func(r *run) bool {
			if r.ID != c.ID || r.begin.at <= c.end.at+k.grace() || k.mayBeStale(r) || k.mayHaveCopy(r.ID, r.handler, c.end) {
				return false
			}
			hasSameBody := func(start *call) bool { return start.Redone == r.Redone }
			return !k.mayHappen(c.begin.at, r.begin.at, is(program.Start), withID(c.ID), hasSameBody)
		})
		if late != nil && !racesWithReplay {
			k.fail("Delete of %s returned nil at %v, but its message runs at %v", c.ID, c.end, late.begin)
		}
		j, found := k.final.jobs[c.ID]
		if !found || k.mayHappen(c.begin.at, forever, is(program.Start), withID(c.ID)) {
			continue
		}
		suffix := k.suffixIfFaulty(c.begin.at, c.end.at)
		if racesWithReplay {
			suffix = "-by-replay"
		}
		k.failAs(suffix, "Delete of %s returned nil at %v, but the job is %s", c.ID, c.end, j.State)
	}
}

// listCancellations returns the successful cancellations of jobs that have a single run.
func (k *checker) listCancellations() []*call {
	return k.findAccepted(is(program.Cancel, program.CancelTree), func(c *call) bool { return k.findSpec(c.ID).Mode == "" })
}

func (k *checker) checkCanceledStates() {
	for _, c := range k.listCancellations() {
		j := k.final.jobs[c.ID]
		hasFailedUndo := j.State == jobs.Failed && j.Undoing
		if !k.mayBeRemoved(c.ID, c.begin.at, forever) && k.finds(j.State != jobs.Canceled && !hasFailedUndo) {
			k.fail("Cancel of %s returned nil at %v, but the job is %q", c.ID, c.end, j.State)
		}
	}
}

// noticeDelay is how long it may take until a cancellation or a skip reaches a node.
func (k *checker) noticeDelay() duration { return max(2*second, k.grace()) }

func (k *checker) checkCanceledRuns() {
	for _, c := range k.listCancellations() {
		for _, r := range k.runs {
			if r.ID != c.ID || k.mayBeRemoved(c.ID, c.begin.at, r.begin.at) {
				continue
			}
			noticed := c.end.at + k.noticeDelay()
			if r.Performs(program.Cleanup) {
				noticed += cleanupTime
			}
			mayMissNotice := k.touchesCall(c) || k.allows(overlap, onNodes(r.process.id), c.begin.at, noticed)
			k.countCase()
			switch {
			case r.begin.at > c.end.at+k.grace() && !k.mayBeStale(r):
				k.fail("Cancel of %s returned nil at %v, but it starts at %v", c.ID, c.end, r.begin)
			case r.end.at > noticed && !mayMissNotice:
				k.failAs("-on", "Cancel of %s returned nil at %v, but it runs until %v", c.ID, c.end, r.end)
			}
		}
	}
}

func (k *checker) checkSeriesOverlaps() {
	for i, r := range k.runs {
		isSibling := func(other *run) bool {
			return other.ID == r.ID && other.messageID != r.messageID && !k.hasTimedOut(other, r.begin.at)
		}
		if r.Mode != "" && k.finds(k.countRivals(i, isSibling) > 0) {
			k.fail("%s starts at %v while another run executes", r.messageID, r.begin)
		}
	}
}

func (k *checker) checkSeriesStarts() {
	for _, c := range k.findAccepted(is(program.Start), func(c *call) bool { return c.Mode != "" }) {
		isOurs := func(letter cluster.DeadLetter) bool { return trimRun(letter.ID) == c.ID }
		mayHaveCrashed := slices.ContainsFunc(k.final.dead, isOurs) && k.mayHaveCrashedOut(c.ID, forever)
		if mayHaveCrashed || k.mayBeWithdrawn(c.Spec, c.begin.at-second, forever) {
			continue
		}
		follows := func(r *run) bool { return r.ID == c.ID && c.begin.before(r.begin) }
		isCurrent := func(r *run) bool {
			return follows(r) && slices.ContainsFunc(k.findCalls(is(program.Start)), func(start *call) bool {
				return start.value == r.version && c.begin.at <= k.settledAt(start)
			})
		}
		overlapsOrFollows := func(r *run) bool { return r.ID == c.ID && c.begin.at <= r.end.at+k.grace() }
		isUndoing := slices.ContainsFunc(k.marks, func(m mark) bool {
			return m.what == undoBegins && m.run.ID == c.ID && c.begin.at <= m.at+m.timeout+k.grace()
		})
		k.countCase()
		switch {
		case c.Mode == program.Coalesce && !k.anyRun(follows):
			k.fail("no run of %s began after the Start at %v", c.ID, c.begin)
		case c.Mode == program.Coalesce && !k.anyRun(isCurrent):
			k.failAs("-body", "no run of %s has the body of the Start at %v or of a later one", c.ID, c.begin)
		case !k.anyRun(overlapsOrFollows) && !isUndoing && !k.mayNeedRepair(c.ID, c.Kind, c.begin.at, c.end.at):
			k.fail("no run of %s was in progress at or after the Start at %v", c.ID, c.begin)
		}
	}
}

func (k *checker) checkJobList() {
	for _, j := range k.listFinalJobs() {
		isListed := k.final.listed[j.ID].State == j.State &&
			slices.ContainsFunc(k.final.byState[j.State], func(other jobs.Job) bool { return other.ID == j.ID })
		if sinceEpoch(j.Changed) < k.final.begin && k.finds(!isListed) {
			k.fail("Get says that %s is %s, and List %q", j.ID, j.State, k.final.listed[j.ID].State)
		}
	}
	if len(k.final.listed) != len(k.final.byState[""]) {
		k.fail("List returns a job twice")
	}
}
