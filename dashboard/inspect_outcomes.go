package dashboard

import "github.com/catga/catga-go/cluster"

// This file turns the outcomes of jobs into rates and time series.

// JobRates says how many jobs of a kind end per second. [cluster.JobStats] defines the outcomes.
type JobRates struct {
	DonePerS        float64 `json:"done_per_s"`
	FailedPerS      float64 `json:"failed_per_s"` // including the jobs that were undone or timed out
	RejectedPerS    float64 `json:"rejected_per_s"`
	FailedStepsPerS float64 `json:"failed_steps_per_s"` // failed attempts of steps and undos
}

// JobHistory holds the time series for the fields of [JobRates] with the same names.
type JobHistory struct {
	DonePerS        Series `json:"done_per_s"`
	FailedPerS      Series `json:"failed_per_s"`
	RejectedPerS    Series `json:"rejected_per_s"`
	FailedStepsPerS Series `json:"failed_steps_per_s"`
}

// jobSample holds the counters behind JobRates.
type jobSample struct{ done, failed, rejected, failedSteps uint64 }

func sampleJobStats(s cluster.JobStats) jobSample {
	return jobSample{s.Done, s.Failed + s.Undone + s.TimedOut, s.Rejected, s.FailedSteps + s.FailedUndos}
}

func sampleJobPoint(p cluster.Point) jobSample {
	return jobSample{p.JobsDone, p.JobsFailed, p.JobsRejected, p.FailedSteps}
}

func (s jobSample) minus(o jobSample) jobSample {
	return jobSample{
		done:        s.done - min(o.done, s.done),
		failed:      s.failed - min(o.failed, s.failed),
		rejected:    s.rejected - min(o.rejected, s.rejected),
		failedSteps: s.failedSteps - min(o.failedSteps, s.failedSteps),
	}
}

// ratesOfJobs returns nil unless a node handles the kind as jobs.
func (f *rateTracker) ratesOfJobs(kind string) *JobRates {
	var sum JobRates
	isJob := false
	for _, n := range f.delta.nodes {
		k := n.kinds[kind]
		isJob = isJob || k.isJob
		sum.DonePerS += float64(k.jobs.done) / n.seconds
		sum.FailedPerS += float64(k.jobs.failed) / n.seconds
		sum.RejectedPerS += float64(k.jobs.rejected) / n.seconds
		sum.FailedStepsPerS += float64(k.jobs.failedSteps) / n.seconds
	}
	if !isJob {
		return nil
	}
	return &JobRates{round3(sum.DonePerS), round3(sum.FailedPerS), round3(sum.RejectedPerS), round3(sum.FailedStepsPerS)}
}

// addOutcomes adds one node's failed attempts and outcomes of jobs to a step.
func (k *KindHistory) addOutcomes(step int, p cluster.Point) {
	seconds, steps := cluster.HistoryStep.Seconds(), len(k.PerS)
	if k.FailedPerS == nil {
		k.FailedPerS = make(Series, steps)
	}
	k.FailedPerS[step] += float64(p.Failed) / seconds
	if sampleJobPoint(p) == (jobSample{}) {
		return
	}
	if k.Jobs == nil {
		k.Jobs = &JobHistory{make(Series, steps), make(Series, steps), make(Series, steps), make(Series, steps)}
	}
	k.Jobs.DonePerS[step] += float64(p.JobsDone) / seconds
	k.Jobs.FailedPerS[step] += float64(p.JobsFailed) / seconds
	k.Jobs.RejectedPerS[step] += float64(p.JobsRejected) / seconds
	k.Jobs.FailedStepsPerS[step] += float64(p.FailedSteps) / seconds
}
