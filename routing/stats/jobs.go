package stats

import "time"

// JobStats counts the outcomes of the jobs of one kind.
//
// The node that stores an outcome counts it, so a cancellation usually counts on the node that has called jobs.Cancel. A
// failed job counts again when it ends after a retry. An outcome is not counted if the confirmation of its write is lost.
type JobStats struct {
	// Kind is the name of the kind.
	Kind string
	// Done counts the jobs that have returned a result.
	Done uint64
	// Failed counts the jobs whose message has become a dead letter or was lost, or that have failed and skipped an undo.
	Failed uint64
	// TimedOut counts the jobs that have returned jobs.ErrTimeout or another error with the code 408, and Rejected those
	// with any other code below 500. Both include the jobs whose undos have run afterwards.
	TimedOut, Rejected uint64
	// Undone counts the jobs that have failed for any other reason, and whose undos have run.
	Undone uint64
	// Canceled counts the jobs that were canceled.
	Canceled uint64
	// FailedSteps and FailedUndos count the attempts of steps and of undos that have returned an error or panicked.
	FailedSteps, FailedUndos uint64
	// MissedSignals counts the jobs that have ended with a signal that they never received. It leaves out canceled jobs,
	// jobs that were rejected before a wait could time out, and signals that came after the deadline of their wait.
	MissedSignals uint64
}

// JobIncident is a problem with the jobs of one kind. "jobs_failing" and "signals_missed" describe what the running nodes
// have seen. The other problems come from the records of the jobs, so they outlast a restart of all nodes. Each call of
// Node.Overview searches those records for up to a second, newest first, and the next one continues the search.
type JobIncident struct {
	// Kind is the name of the kind.
	Kind string
	// Problem is one of the following, and is also the code of the finding in catga status:
	//
	//   - "jobs_failing": over 75 % of the jobs in Window have failed or were undone, or over 90 % with rejections and
	//     timeouts. A kind with few jobs is also reported for 15 minutes after 3 such jobs in a row, or 10 with rejections
	//     and timeouts, once the first is 30 s old. Nothing is reported while far more jobs begin to wait than fail.
	//   - "signals_missed": a job in Window has ended with a signal that it never received.
	//   - "step_failing": a step of jobs.TryStep has failed 3 times and for 45 s, or 5 times and for 20 s.
	//   - "undo_failing": an undo has done so, or has used up its retries.
	//   - "signals_unread": for 20 s, at least 3 jobs that wait for a signal have held another one, for which no recent job
	//     of the kind has waited. Its sender probably uses the wrong name. Or a job has held a value of its signal that the
	//     handler cannot decode, and LastError says why.
	//   - "jobs_unhandled": jobs have not run for 30 s, and nodes handle their messages without jobs.Handle.
	Problem string
	// Since is when the problem began.
	Since time.Time
	// Window and Recent are set for the first two problems. Window is the shortest of several periods, from 30 s to 15
	// minutes, in which 10 jobs have ended; a job that has failed or was undone counts twice. For failures in a row, it
	// begins with the first of them. Recent has the outcomes on all members during that period.
	Window time.Duration `json:",omitzero"`
	Recent JobStats      `json:",omitzero"`
	// Attempts counts the failures of the step or the undo. Exhausted reports that no retry follows.
	Attempts  int  `json:",omitzero"`
	Exhausted bool `json:",omitzero"`
	// Jobs counts the jobs with one of the last two problems, or whose undo has used up its retries. It is 0 otherwise.
	Jobs int `json:",omitzero"`
	// JobID identifies one affected job, and Name its failing step or undo, or the signals that it has missed or holds.
	JobID, Name string
	// WaitsFor names the signals for which that job waits instead of the one that it holds.
	WaitsFor string `json:",omitempty"`
	// LastError is the latest error of that job, truncated to 512 bytes. It may quote the job's input, so it is omitted
	// from JSON.
	LastError string `json:"-"`
}
