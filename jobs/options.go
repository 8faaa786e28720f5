package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

// Retention is an option for [Handle] that sets how long the jobs of the kind are kept after they are done or rejected.
// The default is 24 hours. During that time [Get] and [Result] find a job, and starting its ID again has no effect.
// If the bucket of jobs is nearly full, the oldest finished jobs are removed early, but never those with this option.
//
// Otherwise, a job that another job has started or is waiting for is kept for at least 24 hours, so that its outcome
// can be collected. A canceled job, or one whose message is a dead letter, is kept for at least 30 days.
//
// Retention panics if d is less than two minutes.
func Retention(d time.Duration) cluster.HandleOption {
	if d < jobrecord.MinRetention {
		panic(fmt.Sprintf("jobs: Retention: %v is too short: use at least %v, the deduplication window", d, jobrecord.MinRetention))
	}
	return newKindOption(func(o *kindOptions) { o.retention = min(d, jobrecord.MaxDelay) })
}

// DiscardInput is an option for [Handle] that removes the input of a job once it is done, rejected or canceled, and
// the values in its timeline. By default, [Input] returns it for as long as the job is retained. The input of a job
// that is canceled before its first run is removed within about a minute, if a node handles the kind.
func DiscardInput() cluster.HandleOption {
	return newKindOption(func(o *kindOptions) { o.discardInput = true })
}

// kindOptions holds the options of Handle that belong to this package.
type kindOptions struct {
	retention    time.Duration // 0 for the default
	discardInput bool
}

// kindOption embeds an option without an effect, because only package cluster can implement the interface.
type kindOption struct {
	cluster.HandleOption
	apply func(*kindOptions)
}

func newKindOption(apply func(*kindOptions)) kindOption {
	noEffect := cluster.OnDeadLetter(func(context.Context, *cluster.Msg[cluster.Raw], error) error { return nil })
	return kindOption{noEffect, apply}
}

func collectKindOptions(opts []cluster.HandleOption) (all kindOptions) {
	for _, o := range opts {
		if own, ok := o.(kindOption); ok {
			own.apply(&all)
		}
	}
	return all
}
