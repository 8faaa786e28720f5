package jobmeter

import (
	"cmp"
	"slices"
	"time"
)

// This file has no clock and does no I/O.

// Problem names a type of incident. The values are public: they are the codes of findings, and labels of metrics.
type Problem string

// cluster.JobIncident documents the problems.
const (
	JobsFailing   Problem = "jobs_failing"
	StepFailing   Problem = "step_failing"
	UndoFailing   Problem = "undo_failing"
	SignalsMissed Problem = "signals_missed"
	SignalsUnread Problem = "signals_unread"
	JobsUnhandled Problem = "jobs_unhandled"
)

const (
	// minSample is how many outcomes a window needs before their shares mean anything. A fault counts twice.
	minSample = 10
	// minStreakFaults is how many faults in a row are an incident, however far apart they are.
	minStreakFaults = 3
	// minBusySuccesses is how many successes in the selected window indicate a batch. A streak is then ignored, because
	// retries make the few failures of a batch end last and in a row.
	minBusySuccesses = 3 * minSample
)

// Incident is a problem of a kind. Those that are about one job leave Counts and Window zero.
type Incident struct {
	Stuck
	Counts Counts
	Window time.Duration
}

// Reports holds the reports of all nodes about one kind.
type Reports []Report

// selectWindow returns the first window of at least the given length that has enough outcomes, or else the longest. A busy
// kind is thus judged by its last seconds, and a quiet one by its last jobs.
func (all Reports) selectWindow(shortest time.Duration) (index int, in Incident, isEnough bool) {
	for i, length := range listWindows() {
		index = i
		in = Incident{Window: length}
		for _, r := range all {
			in.Counts.add(r.Windows[i])
		}
		if c := &in.Counts; length >= shortest && c.successes()+c.failures()+c.faults() >= minSample {
			return index, in, true
		}
	}
	return index, in, false
}

// FindFailing reports whether nearly all jobs of the kind end with a failure.
func (all Reports) FindFailing(now time.Time) (Incident, bool) {
	window, in, isEnough := all.selectWindow(0)
	// In a workflow that takes days to succeed, the first jobs to end are the few that fail. One waiting job is no
	// sign of that, or each new job of a quiet kind would interrupt the incident.
	if areMostUnderWay := in.Counts[suspended] > 1+in.Counts.failures()*3/2; areMostUnderWay {
		return Incident{}, false
	}
	if !isEnough || in.Counts.deficit() <= 0 {
		streak, isFailing := all.findStreak(now)
		return streak, isFailing && in.Counts.successes() < minBusySuccesses
	}
	in.Problem = JobsFailing
	for _, r := range all {
		if r.Windows[window].failures() > 0 {
			in.addNode(r.FailingSince, r.LastFailures[in.Counts.typicalFailure()])
		}
	}
	return in, true
}

// findStreak judges a kind by the failures since its last success on any node. The windows of a quiet kind would take
// many minutes to fill with failures, or never do.
func (all Reports) findStreak(now time.Time) (Incident, bool) {
	lastSuccess := all.findLastSuccess()
	in := Incident{Problem: JobsFailing}
	isCurrent := false
	for _, r := range all {
		for _, f := range r.Streak {
			if f.At.After(lastSuccess) {
				in.Counts[f.Outcome]++
				in.addNode(f.At, Example{})
				isCurrent = isCurrent || now.Sub(f.At) <= Steps*Step
			}
		}
	}
	decisive := in.Counts
	if decisive.faults() >= minStreakFaults {
		decisive = Counts{Failed: in.Counts[Failed], Undone: in.Counts[Undone]}
	}
	for _, r := range all {
		in.Example = latest(in.Example, r.LastFailures[decisive.typicalFailure()])
	}
	in.Window = now.Sub(in.Since).Round(time.Second)
	isLong := in.Counts.faults() >= minStreakFaults || in.Counts.failures() >= minSample
	return in, isLong && isCurrent && in.Window >= listWindows()[0]
}

func (all Reports) findLastSuccess() (last time.Time) {
	for _, r := range all {
		if r.LastSuccess.After(last) {
			last = r.LastSuccess
		}
	}
	return last
}

// FindMissedSignals reports whether a job has recently ended with a signal that it never received.
func (all Reports) FindMissedSignals() (Incident, bool) {
	window, in, _ := all.selectWindow(time.Minute)
	in.Problem = SignalsMissed
	for _, r := range all {
		if r.Windows[window][MissedSignals] > 0 {
			in.addNode(r.MissingSince, r.LastMiss)
		}
	}
	return in, in.Counts[MissedSignals] > 0
}

func (in *Incident) addNode(since time.Time, e Example) {
	if in.Since.IsZero() || since.Before(in.Since) {
		in.Since = since
	}
	in.Example = latest(in.Example, e)
}

// LastAttempt returns the ID of the last job that has failed an attempt.
func (all Reports) LastAttempt() string {
	var last Example
	for _, r := range all {
		last = latest(last, r.LastAttempt)
	}
	return last.ID
}

// ListSuspects returns a few jobs that are an incident if they are still stuck, those that have failed last.
func (all Reports) ListSuspects(now time.Time) (suspects []Stuck) {
	for _, r := range all {
		suspects = append(suspects, r.Stuck...)
	}
	slices.SortFunc(suspects, func(a, b Stuck) int { return cmp.Or(cmp.Compare(a.ID, b.ID), b.At.Compare(a.At)) })
	suspects = slices.CompactFunc(suspects, func(a, b Stuck) bool { return a.ID == b.ID })
	suspects = slices.DeleteFunc(suspects, func(s Stuck) bool { return !s.IsPersistent(now) })
	slices.SortStableFunc(suspects, func(a, b Stuck) int { return a.At.Compare(b.At) })
	return keepNewest(suspects)
}
