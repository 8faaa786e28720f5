package jobs

import (
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// The values of Job.Status that are not states.
const (
	statusQueued   = "queued"
	statusDelayed  = "delayed"
	statusRetrying = "retrying"
	statusSleeping = "sleeping"
	statusAwaiting = "awaiting"
	statusUndoing  = "undoing"
)

func listWaitingStatuses() []string {
	return []string{statusQueued, statusDelayed, statusRetrying, statusSleeping, statusAwaiting, statusUndoing}
}

// classifyStatus derives Job.Status from the other fields.
func classifyStatus(j *Job) string {
	switch {
	case j.Undoing && !j.State.Ended():
		return statusUndoing
	case j.State != Waiting:
		return string(j.State)
	case j.Reason == reasonDelay:
		return statusDelayed
	case j.Reason == reasonRetry:
		return statusRetrying
	case j.Reason == string(jobrecord.TypeSleep):
		return statusSleeping
	case isAwaiting(j.Reason):
		return statusAwaiting
	}
	return statusQueued
}

// isAwaiting reports whether a Job.Reason is a wait for something other than a time.
func isAwaiting(reason string) bool {
	wait := jobrecord.CheckpointType(reason)
	return wait == jobrecord.TypeSignal || wait == jobrecord.TypeJob || wait == jobrecord.TypeAny
}

// normalizeStatus corrects a state or a status as people type it.
func normalizeStatus(word string) string {
	switch normal := strings.ToLower(strings.TrimSpace(word)); normal {
	case "": // A blank value must be refused, and not select all jobs.
		return word
	case "cancelled": //nolint:misspell // This is the British spelling.
		return string(Canceled)
	default:
		return normal
	}
}

// matchesWait reports whether a job, whose record is j, matches Filter.WaitsFor.
func matchesWait(job *Job, j *record, wanted string) bool {
	if job.WaitsFor == "" || job.WaitsFor == wanted {
		return job.WaitsFor != ""
	}
	wanted = strings.TrimSpace(wanted)
	waitType, name, hasName := strings.Cut(wanted, " ")
	waitType = strings.ToLower(waitType)
	if isAwaiting(waitType) || waitType == string(jobrecord.TypeSleep) || waitType == reasonRetry {
		if !hasName || strings.TrimSpace(name) == j.Notes.Wait.Name {
			return waitType == job.Reason
		}
	}
	cases := j.Flow.Any
	return wanted == j.Notes.Wait.Name ||
		job.Reason == string(jobrecord.TypeAny) && slices.Contains(slices.Concat(cases.Signals, cases.Queues, cases.Jobs), wanted)
}
