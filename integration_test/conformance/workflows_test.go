package conformance

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/joblink"
	"github.com/catga/catga-go/jobs"
)

// The rules in this file are about jobs that wait.

func listJobPaths() []path { return pathsNamed("JobAny", "JobLane", "JobKey", "JobTo") }

// slowRun calls a function during the second request of a run, which is the first after the read of its record.
type slowRun struct {
	joblink.Run
	requests int
	during   func()
}

func (r *slowRun) PauseTimeout() func() {
	if r.requests++; r.requests == 2 {
		r.during()
	}
	return r.Run.PauseTimeout()
}

// A pause that begins while a job prepares to resume keeps its handler from starting, and the job loses nothing by it.
func checkPauseBeforeResume(l *lab, p path) error {
	var pausesNext atomic.Bool
	l.config.Middleware = append(l.config.Middleware, func(next cluster.Handler) cluster.Handler {
		return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			if pausesNext.Swap(false) {
				pause := func() { l.must(l.client().PauseKind(l.ctx, p.kind)) }
				ctx = context.WithValue(ctx, joblink.RunKey{}, &slowRun{Run: joblink.RunOf(ctx), during: pause})
			}
			return next(ctx, m)
		}
	})
	var undos atomic.Int32
	const wait = 5 * time.Second
	l.start(first, p, func(ctx context.Context, r *run) (err error) {
		switch r.name {
		case "Sleep":
			err = jobs.Sleep(ctx, "wait", wait)
		case "AwaitSignal":
			_, err = jobs.AwaitSignal[bool](ctx, "wait", wait)
		case "AwaitAny":
			_, err = jobs.AwaitAny(ctx, "wait", wait, jobs.OnSignal("never", nil))
		case "TryStep":
			_, err = jobs.TryStep(ctx, "try", cluster.RetryPolicy{Retries: 1, Min: wait, Max: wait}, func(context.Context) (bool, error) {
				return false, errFailed
			})
		case "Undo":
			jobs.Undo(ctx, "undo", func(context.Context) error { undos.Add(1); return nil })
			err = jobs.Sleep(ctx, "wait", time.Hour)
		}
		if errors.Is(err, jobs.ErrTimeout) || errors.Is(err, jobs.ErrStepFailed) {
			return nil
		}
		return err
	})
	for _, name := range []string{"Sleep", "AwaitSignal", "AwaitAny", "TryStep", "Undo"} {
		l.send(p, name)
		pass(time.Second)
		pausesNext.Store(true)
		if name == "Undo" {
			l.must(jobs.CancelWithChildren(l.ctx, l.client(), name))
		}
		pass(2 * wait)
		if err := l.expectAttempts(name, 1); err != nil {
			return fmt.Errorf("during the pause: %w", err)
		}
		l.must(l.client().ResumeKind(l.ctx, p.kind))
		pass(2 * time.Second)
		if job, err := jobs.Get(l.ctx, l.client(), name); job.State != jobs.Done && (job.State != jobs.Canceled || undos.Load() != 1) {
			return fmt.Errorf("after the pause, %s is %s: %s (%v)", name, job.Status, job.Error, err)
		}
		if err := l.expectAttempts(name, 1, 1); err != nil {
			return fmt.Errorf("after the pause: %w", err)
		}
	}
	return nil
}
