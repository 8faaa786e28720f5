package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// The values of Job.Reason, apart from the types of waits.
const (
	reasonDelay    = "delay"
	reasonRetry    = "retry"
	reasonFailover = "failover"
	reasonNoWorker = "no worker"
	reasonPause    = "pause"
	reasonQueue    = "queue"
)

// pauseCheckAge is how long a job must have been unchanged before a pause is worth a request. Most jobs start sooner.
const pauseCheckAge = time.Second

// describe returns a job as callers see it, given its record and the current membership.
func (s *store) describe(j *record) Job {
	job := Job{
		ID:       j.ID,
		Kind:     j.Kind,
		Labels:   j.Labels,
		State:    State(j.State),
		Undoing:  j.IsUndoing(),
		Node:     j.Node,
		Attempt:  j.Attempt,
		Progress: j.Progress,
		Result:   j.Result,
		Error:    j.Error,
		Code:     j.Code,
		Changed:  j.Changed,
	}
	if j.Created != 0 {
		job.Created = fromMillis(j.Created)
	}
	if !j.IsActive() || j.State == jobrecord.Running && s.isRunnerAlive(j) {
		return job
	}
	job.State = Waiting
	hasWorker := len(s.node.View().Handlers(j.Kind)) > 0
	if job.Error == "" && !hasWorker {
		job.Error = "no node handles " + j.Kind
	}
	isDelayed := j.Due.After(s.now())
	switch wait := j.Notes.Wait.Type; {
	case j.IsSuspended() && (isDelayed || wait == jobrecord.TypeJob || wait == jobrecord.TypeAny && j.Flow.Any.Deadline.After(s.now())):
		// The timer of a wait for jobs only polls them.
		job.Reason = string(wait)
		job.WaitsFor = j.WaitsFor
	case isDelayed && j.Error == "":
		job.Reason = reasonDelay
	case !hasWorker && !isDelayed:
		job.Reason = reasonNoWorker
	case j.State == jobrecord.Running:
		job.Reason = reasonFailover
	case j.Error != "" && j.WaitsFor == "" && !j.Replaying && !j.Woken:
		job.Reason = reasonRetry
	default:
		job.Reason = reasonQueue
	}
	return job
}

// describeFully is describe with the requests that make the reason of a waiting job exact. If one fails, the reason is
// that of describe.
func (s *store) describeFully(ctx context.Context, j *record) Job {
	job := s.describe(j)
	if job.Reason == "" {
		return job
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if job.Reason == string(jobrecord.TypeJob) {
		if awaited, err := s.records.Read(ctx, j.Notes.Wait.Name); err == nil && !awaited.IsActive() {
			job.Reason = reasonQueue
			job.WaitsFor = ""
		}
	}
	s.explainPause(ctx, &job)
	return job
}

// explainPause replaces the reason of the jobs that are queued because their kind is paused.
func (s *store) explainPause(ctx context.Context, jobs ...*Job) {
	jobs = slices.DeleteFunc(jobs, func(j *Job) bool {
		return j.Reason != reasonQueue || time.Since(j.Changed).Abs() < pauseCheckAge
	})
	if len(jobs) == 0 {
		return
	}
	paused, _ := s.pauseReads.Do(ctx, struct{}{}, func() ([]cluster.PausedKind, error) { return s.node.PausedKinds(ctx) })
	for _, j := range jobs {
		if slices.ContainsFunc(paused, func(p cluster.PausedKind) bool { return wire.PauseCovers(p.Kind, j.Kind) }) {
			j.Reason = reasonPause
		}
	}
}

func fromMillis(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
