package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
)

// minRetention is the deduplication window of messages. If an ID could be started again sooner, the server would drop
// the new job's message as a duplicate.
const minRetention = 2 * time.Minute

// Retention is an option for [Handle] that sets how long the jobs of the kind are kept after they are done or rejected.
// The default is 24 hours. During that time [Get] and [Result] find a job, and starting its ID again has no effect.
//
// A job that another job has started or is waiting for is kept for at least 24 hours, so that its outcome can be
// collected. A canceled job, or one whose message is a dead letter, is kept for at least 30 days.
//
// Retention panics if d is less than two minutes.
func Retention(d time.Duration) cluster.HandleOption {
	if d < minRetention {
		panic(fmt.Sprintf("jobs: Retention: %v is too short: use at least %v, the deduplication window", d, minRetention))
	}
	noEffect := cluster.OnDeadLetter(func(context.Context, *cluster.Msg[cluster.Raw], error) error { return nil })
	return retentionOption{noEffect, min(d, maxDelay)}
}

// retentionOption embeds an option because only package cluster can implement the interface.
type retentionOption struct {
	cluster.HandleOption
	retention time.Duration
}

// findRetention returns the value of the last Retention in opts, or 0.
func findRetention(opts []cluster.HandleOption) (d time.Duration) {
	for _, o := range opts {
		if r, ok := o.(retentionOption); ok {
			d = r.retention
		}
	}
	return d
}
