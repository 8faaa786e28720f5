package catgaotel

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/catga/catga-go/cluster"
)

type counterFactory = func(name, unit, description string) metric.Int64ObservableCounter

func newJobCounters(counter counterFactory) func(metric.Observer, []cluster.JobStats) {
	ended := counter("catga.jobs.ended", "{job}", "Jobs that ended on this node, by outcome.")
	failures := counter("catga.jobs.step_failures", "{attempt}", "Attempts of steps and undos that failed on this node.")
	missed := counter("catga.jobs.missed_signals", "{job}", "Jobs that ended on this node with a signal that they never received.")
	return func(o metric.Observer, stats []cluster.JobStats) {
		for _, s := range stats {
			for outcome, n := range map[string]uint64{
				"done":      s.Done,
				"failed":    s.Failed,
				"rejected":  s.Rejected,
				"undone":    s.Undone,
				"timed_out": s.TimedOut,
				"canceled":  s.Canceled,
			} {
				o.ObserveInt64(ended, int64(n), withKind(s.Kind, attribute.String("outcome", outcome)))
			}
			o.ObserveInt64(failures, int64(s.FailedSteps), withKind(s.Kind, attribute.String("type", "step")))
			o.ObserveInt64(failures, int64(s.FailedUndos), withKind(s.Kind, attribute.String("type", "undo")))
			o.ObserveInt64(missed, int64(s.MissedSignals), withKind(s.Kind))
		}
	}
}

func newIncidentGauge(gauge gaugeFactory) overviewObserver {
	duration := gauge("catga.jobs.incident", "s", "How long the jobs of a kind have had a problem; absent otherwise.")
	return func(o metric.Observer, work cluster.Overview) {
		for _, in := range work.JobIncidents {
			o.ObserveFloat64(duration, max(time.Since(in.Since), 0).Seconds(), withKind(in.Kind, attribute.String("problem", in.Problem)))
		}
	}
}
