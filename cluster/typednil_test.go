package cluster_test

import (
	"context"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type typedNilJob struct{}

func (typedNilJob) Kind() string { return "typed.nil" }

func TestTypedNilErrorIsAFailure(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n, ctx := newNode(t, natstest.Memory(t), cluster.Config{}), t.Context()
		calls := map[string]*atomic.Int32{"leader": {}, "task": {}, "hook": {}, "job": {}}
		fail := func(name string) error {
			calls[name].Add(1)
			return (*fs.PathError)(nil)
		}
		cluster.Lead(n, "leader", func(context.Context, cluster.Term) error { return fail("leader") })
		tasks := cluster.Spread(n, "tasks", func(context.Context, string, cluster.Term) error { return fail("task") })
		cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error { return cluster.Permanent(fs.ErrInvalid) },
			cluster.OnDeadLetter(func(context.Context, *cluster.Msg[cluster.Raw], error) error { return fail("hook") }))
		jobs.Handle(n, func(context.Context, *cluster.Msg[typedNilJob]) (int, error) { return 0, fail("job") })
		join(t, n)
		startErr := jobs.Start(ctx, n, "job", cluster.Any(), typedNilJob{})
		for _, err := range []error{startErr, tasks.Set([]string{"a"}), n.Send(ctx, cluster.Any(), greeting{})} {
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(70 * time.Second) // The time is fake.
		for name, count := range calls {
			if count.Load() < 2 {
				t.Errorf("the %s was called %d times, want a retry", name, count.Load())
			}
		}
		if job, err := jobs.Get(ctx, n, "job"); err != nil || !strings.Contains(job.Error, "*fs.PathError") {
			t.Errorf("the job is %+v (%v), want an error that names the type", job, err)
		}
	})
}
