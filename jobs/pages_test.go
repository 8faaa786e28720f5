package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// runRows runs the steps from up to to, and checks that each returns its own result.
func runRows(ctx context.Context, from, to, size int, runs *atomic.Int64) error {
	for i := from; i < to; i++ {
		want := fmt.Sprintf("%0*d", size, i)
		got, err := jobs.Step(ctx, fmt.Sprint("row ", i), func(context.Context) (string, error) {
			runs.Add(1)
			return want, nil
		})
		if err != nil {
			return err
		} else if got != want {
			return fmt.Errorf("step %d returned %.20q", i, got)
		}
	}
	return nil
}

// listJobSubjects omits the census, which belongs to no job.
func listJobSubjects(t *testing.T, bucket jetstream.Stream) map[string]uint64 {
	t.Helper()
	info, err := bucket.Info(t.Context(), jetstream.WithSubjectFilter(">"))
	if err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(info.State.Subjects, func(subject string, _ uint64) bool {
		return strings.HasSuffix(subject, "."+wire.JobCensusKey)
	})
	return info.State.Subjects
}

func TestManyStepsAreSmallWrites(t *testing.T) {
	var runs atomic.Int64
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
		if err := runRows(ctx, 0, 500, 200, &runs); err != nil {
			return false, err
		}
		if err := jobs.Sleep(ctx, "long", 100*day); err != nil {
			return false, err
		}
		return true, runRows(ctx, 500, 1000, 200, &runs)
	})
	startFlows(t, n, cluster.Any(), "x")
	c.Settle()
	bucket := openStream(t, n, wire.Jobs)
	for subject := range listJobSubjects(t, bucket) {
		if strings.Contains(subject, ".index-") { // A segment of the index may expire before its jobs.
			continue
		}
		m, err := bucket.GetLastMsgForSubject(t.Context(), subject)
		if err != nil {
			t.Fatal(err)
		}
		if ttl, _ := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader)); ttl < 129*day {
			t.Errorf("%s expires after %v", subject, ttl)
		}
	}
	c.Advance(101 * day)
	wantFlow(t, n, "x", jobs.Done, "true")
	sent, left := n.Conn().Stats().OutBytes, openStream(t, n, wire.Jobs).CachedInfo().State.Bytes
	if runs.Load() != 1000 || sent > 1000*7<<10 || left > 100<<10 {
		t.Errorf("%d steps have run and sent %d bytes, of which %d are left", runs.Load(), sent, left)
	}
}

func TestStepsMayExceedOneMessageTogether(t *testing.T) {
	var runs, attempts atomic.Int64
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
		err := runRows(ctx, 0, 4, 600<<10, &runs)
		if err == nil && attempts.Add(1) == 1 {
			err = errors.New("not yet")
		}
		return true, err
	})
	startFlows(t, n, cluster.Any(), "x")
	c.Advance(time.Minute)
	if wantFlow(t, n, "x", jobs.Done, "true"); runs.Load() != 4 {
		t.Errorf("%d executions of 4 steps", runs.Load())
	}
}

func TestMissingPageFailsTheJob(t *testing.T) {
	var runs atomic.Int64
	c, n := newFlowCluster(t, func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
		if err := runRows(ctx, 0, 100, 200, &runs); err != nil {
			return false, err
		}
		return true, jobs.Sleep(ctx, "pause", day)
	})
	startFlows(t, n, cluster.Any(), "x")
	c.Settle()
	bucket := openStream(t, n, wire.Jobs)
	for subject := range listJobSubjects(t, bucket) {
		if strings.HasSuffix(subject, "-1") {
			if err := bucket.Purge(t.Context(), jetstream.WithPurgeSubject(subject)); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.Advance(2 * day)
	if wantFlow(t, n, "x", jobs.Failed, "missing from the bucket"); runs.Load() != 100 {
		t.Errorf("%d executions of 100 steps", runs.Load())
	}
}

// A node can stall after it has found that a step has no result, and before it calls the step's function. When it
// resumes, the function runs although another node has stored the step meanwhile. No check can prevent this, because the
// stall may follow the check. The second result must be discarded, and the node must run no further step.
func TestStalledNodeRepeatsOneStepWithoutAResult(t *testing.T) {
	natstest.Heavy(t)
	// With results of this size, the stalled step would go to the record, to a page that exists, or to a new page.
	for name, stall := range map[string]struct{ before, size int }{"record": {1, 10}, "page": {35, 500}, "new page": {35, 9 << 10}} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c := clustertest.New(t)
				var earlier, executions, results, later atomic.Int64
				stalled, resume := make(chan struct{}), make(chan struct{})
				register := handleFlows(func(ctx context.Context, n *cluster.Node, _ string) (bool, error) {
					if err := runRows(ctx, 0, stall.before, stall.size, &earlier); err != nil {
						return false, err
					}
					_, err := jobs.Step(ctx, "contested", func(context.Context) (string, error) {
						if n.ID() == "a" {
							close(stalled)
							<-resume
						}
						executions.Add(1)
						return n.ID(), nil
					})
					if err == nil {
						results.Add(1)
					}
					_, err = countingStep(context.WithoutCancel(ctx), "later", &later)
					return true, err
				})
				startFlows(t, c.Node("a", register), cluster.Any(), "x")
				<-stalled
				c.Hang("a")
				b := c.Node("b", register)
				time.Sleep(20 * time.Second) // Node a is declared dead, and b finishes the job.
				wantFlow(t, b, "x", jobs.Done, "true")
				close(resume)
				c.Heal("a")
				time.Sleep(20 * time.Second) // Node a tries to store its result.
				if executions.Load() != 2 {
					t.Errorf("the stalled step ran %d times, so the test has missed the race", executions.Load())
				}
				if results.Load() != 1 || later.Load() != 1 || earlier.Load() != int64(stall.before) {
					natstest.Violationf(t, "the stalled step has %d results; earlier steps ran %d times and the next one %d times",
						results.Load(), earlier.Load(), later.Load())
				}
			})
		})
	}
}
