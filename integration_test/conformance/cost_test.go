package conformance

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The tests in this file keep jobs fast by counting what they cost. Time would depend on the machine.

// countRequests counts the messages on some subjects from now on.
func (l *lab) countRequests(subjects ...string) *atomic.Int64 {
	var n atomic.Int64
	nc := l.server.Dial(l.t)
	for _, subject := range subjects {
		_, err := nc.Subscribe(subject, func(*nats.Msg) { n.Add(1) })
		l.must(err)
	}
	l.must(nc.Flush())
	return &n
}

func countAllocations() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.Mallocs
}

func TestCostOfADrainedJob(t *testing.T) {
	natstest.Heavy(t)
	const count = 2000
	// The allocations include those of the server, which has no disk here and therefore gets no atomic batches.
	const maxRequests, maxAllocations, maxGoroutines = 0.06, 330, 100
	passThrough := func(next cluster.Handler) cluster.Handler { return next }
	for name, middleware := range map[string][]func(cluster.Handler) cluster.Handler{"plain": nil, "middleware": {passThrough}} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l, p := newLab(t), findPath("JobAny")
				l.config.Middleware = middleware
				l.start(first, p, func(ctx context.Context, _ *run) error { return busyFor(ctx, time.Millisecond) })
				var items []jobs.BatchItem
				for _, id := range numbered(count) {
					items = append(items, jobs.BatchItem{ID: id, Message: task[workJob]{Name: id}})
				}
				var requests *atomic.Int64
				l.whilePaused(p, func() {
					l.must(jobs.StartBatch(l.ctx, l.client(), items))
					pass(20 * time.Second) // The reconciler reads each new record once.
					requests = l.countRequests("$JS.API.CONSUMER.MSG.NEXT.catga_test_WORK.*",
						"$JS.API.DIRECT.GET.KV_catga-jobs_test", "$JS.API.STREAM.MSG.GET.KV_catga-jobs_test")
				})
				before, idle, goroutines := countAllocations(), runtime.NumGoroutine(), 0
				for range 300 {
					pass(time.Millisecond)
					synctest.Wait()
					goroutines = max(goroutines, runtime.NumGoroutine()-idle)
				}
				perJob, allocations := float64(requests.Load())/count, (countAllocations()-before)/count
				t.Logf("%.3f pulls and reads, and %d allocations per job; %d more goroutines", perJob, allocations, goroutines)
				if runs, left := len(l.runsOf()), l.countDelivered(p); runs != count || left > 0 {
					t.Fatalf("%d jobs have run, and %d are unacknowledged", runs, left)
				}
				if perJob > maxRequests || allocations > maxAllocations || middleware == nil && goroutines > maxGoroutines {
					t.Errorf("want at most %v, %d and %d", maxRequests, maxAllocations, maxGoroutines)
				}
				l.must(l.expectHandled(p, 0, "m0", "m500", "m1999"))
			})
		})
	}
}

func TestMiddlewareFindsTheOutcomeStoredInABacklog(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, p, names := newLab(t), findPath("JobAny"), numbered(backlogSize)
		client := l.client()
		l.config.Middleware = append(l.config.Middleware, func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				reply, err := next(ctx, m)
				if err := p.confirm(ctx, client, m.ID); err != nil {
					t.Error(err)
				}
				return reply, err
			}
		})
		l.start(first, p, succeed)
		pass(time.Second) // PauseKind awaits only the members that the client has seen.
		l.whilePaused(p, func() { l.send(p, names...) })
		l.must(l.expectHandled(p, time.Second, names...))
	})
}

func TestCancelDoesNotReadTheOtherMessages(t *testing.T) {
	natstest.Heavy(t)
	const count, size = 40, 50 << 10
	for _, name := range []string{"JobAny", "JobLane", "JobKey", "JobTo"} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l, p := newLab(t), findPath(name)
				l.start(first, p, succeed)
				l.must(l.client().PauseKind(l.ctx, p.kind))
				for _, id := range numbered(count) {
					l.must(p.send(l.ctx, l.client(), body{Name: id, Padding: strings.Repeat("x", size)}))
				}
				pass(time.Second)
				before := l.client().Conn().Stats().InBytes
				l.must(jobs.Cancel(l.ctx, l.client(), "m30"))
				received := l.client().Conn().Stats().InBytes - before
				t.Logf("Cancel has received %d KiB", received>>10)
				queued, err := l.client().Queued().Count(l.ctx, cluster.QueuedFilter{Kind: p.kind})
				if received > 10*size || queued != count-1 || err != nil {
					t.Errorf("that is too much, or the wrong number of messages is left: %d (%v)", queued, err)
				}
			})
		})
	}
}
