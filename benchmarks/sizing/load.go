package sizing

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/jobs"
)

const (
	starters = 128
	// maxBacklog makes the load that of a service whose workers keep up.
	maxBacklog    = 10_000
	progressEvery = 250_000
)

type email struct{ To, Template string }

// Kind implements cluster.Message.
func (email) Kind() string { return "email.send" }

// jobID has the length of a UUID.
func jobID(n int64) string { return fmt.Sprintf("email-%030d", n) }

// load starts small jobs that finish immediately.
type load struct {
	count, rate int64
	progress    io.Writer

	started, handled atomic.Int64
	slowest          [starters]time.Duration
}

func (l *load) register(n *cluster.Node) {
	jobs.Handle(n, func(context.Context, *cluster.Msg[email]) (string, error) {
		l.handled.Add(1)
		return "sent", nil
	}, cluster.Concurrency(2*starters))
}

// run returns when all jobs have finished, or at the first error.
func (l *load) run(ctx context.Context, n *cluster.Node) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	begin := time.Now()
	var all sync.WaitGroup
	for i := range starters {
		all.Go(func() {
			for job := l.started.Add(1); job <= l.count && l.awaitTurn(ctx, job, begin); job = l.started.Add(1) {
				before := time.Now()
				if err := jobs.Start(ctx, n, jobID(job), cluster.Any(), email{"ann@example.org", "welcome"}); err != nil {
					fail(fmt.Errorf("job %d: %w", job, err))
				}
				l.slowest[i] = max(l.slowest[i], time.Since(before))
				if l.progress != nil && job%progressEvery == 0 {
					fmt.Fprintf(l.progress, "sizing: %d jobs after %v\n", job, time.Since(begin).Round(time.Second))
				}
			}
		})
	}
	all.Wait()
	for l.handled.Load() < l.count && natsio.Sleep(ctx, time.Millisecond) {
	}
	for job := max(l.count-2*starters, 1); job <= l.count && ctx.Err() == nil; job++ { // Their outcomes may be in flight.
		if _, err := jobs.Result[string](ctx, n, jobID(job)); err != nil {
			fail(err)
		}
	}
	return context.Cause(ctx)
}

// awaitTurn waits until the rate and the backlog allow a job to start. It returns false if ctx is done.
func (l *load) awaitTurn(ctx context.Context, job int64, begin time.Time) bool {
	if early := time.Until(begin.Add(time.Duration(job * int64(time.Second) / l.rate))); early > 0 {
		natsio.Sleep(ctx, early)
	}
	for job-l.handled.Load() > maxBacklog && natsio.Sleep(ctx, 10*time.Millisecond) {
	}
	return ctx.Err() == nil
}

func (l *load) slowestStart() (slowest time.Duration) {
	for _, d := range l.slowest {
		slowest = max(slowest, d)
	}
	return slowest
}
