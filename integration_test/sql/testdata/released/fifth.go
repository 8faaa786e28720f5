//go:build fifth || sixth

package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/sqltx"
)

// This file adds a batch of jobs and a cancellation to the outbox of the third release.

func init() { features["fifth"] = newFifthRelease }

func newFifthRelease(ctx context.Context, node *cluster.Node, db *sqltx.DB) (enqueue func(*sql.Tx), verify func()) {
	enqueueThird, verifyThird := newThirdRelease(ctx, node, db)
	enqueue = func(tx *sql.Tx) {
		enqueueThird(tx)
		check(db.StartJobs(ctx, tx, []jobs.BatchItem{
			{ID: "canceled", Message: invoice{3}, Options: []cluster.SendOption{cluster.After(time.Hour)}},
			{ID: "batched", Message: invoice{4}},
		}))
		check(db.CancelJob(ctx, tx, "canceled"))
	}
	verify = func() {
		verifyThird()
		expect("the result of a job of a batch", must(jobs.Result[int](ctx, node, "batched")), 4)
		_, err := jobs.Result[int](ctx, node, "canceled")
		expect("whether the job is canceled", errors.Is(err, jobs.ErrCanceled), true)
	}
	return enqueue, verify
}
