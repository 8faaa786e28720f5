package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type row struct {
	N    int
	Text string `json:",omitempty"`
}

func (row) Kind() string { return "import.row" }

// smallBucket is a cluster whose bucket of jobs has 1 MiB.
type smallBucket struct {
	*clustertest.Cluster
	t        *testing.T
	web      *cluster.Node
	warnings atomic.Int32 // about early removal
}

func runWithSmallBucket(t *testing.T, test func(*smallBucket)) {
	natstest.Bubble(t, func(t *testing.T) {
		b := &smallBucket{Cluster: clustertest.New(t), t: t}
		b.web = b.join("web", nil)
		test(b)
	})
}

func (b *smallBucket) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "removed early") && strings.Contains(text, "data_at_risk=true") {
		b.warnings.Add(1)
	}
	return len(line), nil
}

func (b *smallBucket) join(id string, register func(*cluster.Node)) *cluster.Node {
	return b.Join(cluster.Config{
		Node: id, Log: slog.New(slog.NewTextHandler(b, nil)), Streams: map[string]cluster.StreamLimits{"jobs": {MaxBytes: 1 << 20}},
	}, register)
}

func (b *smallBucket) startWorker(result string) *cluster.Node {
	return b.join("worker", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[row]) (string, error) { return result, nil })
	})
}

func (b *smallBucket) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func rowID(n int) string { return fmt.Sprint("row-", n) }

// fill starts jobs from several goroutines until they are refused, and returns the IDs of the accepted ones.
func (b *smallBucket) fill(text string) (ids []string) {
	var mu sync.Mutex
	var next atomic.Int64
	var starters sync.WaitGroup
	for range 50 {
		starters.Go(func() {
			for {
				n := int(next.Add(1))
				if err := jobs.Start(b.t.Context(), b.web, rowID(n), cluster.Any(), row{n, text}); err != nil {
					if !errors.Is(err, cluster.ErrFull) || !errors.Is(err, cluster.ErrNotDelivered) {
						b.t.Error(err)
					}
					return
				}
				mu.Lock()
				ids = append(ids, rowID(n))
				mu.Unlock()
			}
		})
	}
	starters.Wait()
	return ids
}

func (b *smallBucket) run(id string, opts ...cluster.SendOption) {
	b.t.Helper()
	b.must(jobs.Start(b.t.Context(), b.web, id, cluster.Any(), row{}, opts...))
	_, err := jobs.Result[string](b.t.Context(), b.web, id)
	b.must(err)
}

func (b *smallBucket) exists(id string) bool {
	_, err := jobs.Get(b.t.Context(), b.web, id)
	if !errors.Is(err, jobs.ErrNotFound) {
		b.must(err)
	}
	return err == nil
}

func (b *smallBucket) stream() cluster.Stream {
	s, err := b.web.Streams().Get(b.t.Context(), "jobs")
	b.must(err)
	return s
}

func (b *smallBucket) limit() int64 { return b.stream().Limits.MaxBytes }

func TestBacklogThatFillsTheBucketFinishes(t *testing.T) {
	natstest.Heavy(t)
	// Storage format 2 could finish about 2,300 jobs with a tiny result in this bucket, whatever their bodies were.
	for name, c := range map[string]struct {
		body, result, least int
		grows               bool
	}{
		"small jobs":    {result: 2, least: 2200},
		"large bodies":  {body: 2000, result: 2, least: 1950},
		"large results": {result: 200, least: 2200, grows: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.result > 2 || c.body > 0 {
				natstest.Slow(t)
			}
			runWithSmallBucket(t, func(b *smallBucket) {
				b.must(b.startWorker("").Leave(b.t.Context()))
				ids := b.fill(strings.Repeat("x", c.body))
				if len(ids) < c.least {
					b.t.Errorf("%d jobs were accepted, want at least %d", len(ids), c.least)
				}
				b.must(jobs.Cancel(b.t.Context(), b.web, ids[0]))
				b.must(jobs.Delete(b.t.Context(), b.web, ids[0]))
				repeated, err := strconv.Atoi(strings.TrimPrefix(ids[1], "row-"))
				b.must(err)
				same := row{repeated, strings.Repeat("x", c.body)}
				b.must(jobs.Start(b.t.Context(), b.web, ids[1], cluster.Any(), same)) // A repeated start needs no space.
				b.startWorker(strings.Repeat("x", c.result))
				ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
				defer cancel()
				for _, id := range ids[1:] {
					_, err := jobs.Result[string](ctx, b.web, id)
					b.must(err)
				}
				// Small outcomes take about as much as the reserve, so the order of the writes decides whether the limit is
				// raised for them. Without padding, they would exceed it by a fifth.
				const roughlyTheLimit = 1<<20 + 1<<16
				if size := b.stream().Bytes; size > roughlyTheLimit != c.grows {
					b.t.Errorf("the bucket holds %d bytes", size)
				}
				if err := jobs.Start(ctx, b.web, "new", cluster.Any(), row{Text: "x"}); c.grows && !errors.Is(err, cluster.ErrFull) {
					b.t.Errorf("a new job has taken the space of accepted ones: %v", err)
				}
			})
		})
	}
}

func TestOldestFinishedJobsAreRemovedEarly(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		ctx := b.t.Context()
		longID := func(n int) string { return rowID(n) + strings.Repeat("x", 12<<10) } // Such a job cannot be shrunk.
		b.join("worker", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[row]) (string, error) { return "", nil })
			jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (int, error) { return 1, nil }, jobs.Retention(time.Hour))
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
				err := errors.Join(
					jobs.Start(ctx, n, "collected", cluster.Any(), row{}), jobs.Start(ctx, n, "needed", cluster.Any(), row{}))
				if err == nil {
					err = jobs.AwaitJobs(ctx, "collected")
				}
				if err == nil {
					err = jobs.Sleep(ctx, "rest", 3*time.Minute+10*time.Second)
				}
				if err == nil {
					err = jobs.AwaitJobs(ctx, "needed")
				}
				return "", err
			})
		})
		b.must(jobs.Start(ctx, b.web, "parent", cluster.Any(), encode{}))
		b.must(jobs.Start(ctx, b.web, "retained", cluster.Any(), pay{}))
		b.must(jobs.Start(ctx, b.web, "canceled", cluster.Any(), row{}, cluster.After(time.Hour)))
		b.must(jobs.Cancel(ctx, b.web, "canceled"))
		b.run("series", jobs.Reusable())
		next := 0
		runFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); next++ {
				b.run(longID(next))
				time.Sleep(2 * time.Second) // The time is fake.
			}
		}
		check := func(want map[string]bool) {
			b.t.Helper()
			for id, exists := range want {
				if b.exists(id) != exists {
					b.t.Errorf("job %.20s exists: %v, want %v", id, !exists, exists)
				}
			}
		}
		runFor(3 * time.Minute)
		check(map[string]bool{
			longID(0): false, longID(next - 59): true, "series": false, "collected": false,
			"parent": true, "needed": true, "retained": true, "canceled": true,
		})
		runFor(20 * time.Second)
		_, err := jobs.Result[string](ctx, b.web, "parent")
		b.must(err)
		runFor(20 * time.Second)
		check(map[string]bool{"needed": false, "retained": true, "canceled": true})
		if n, limit := b.warnings.Load(), b.limit(); n != 1 || limit != 1<<20 {
			b.t.Errorf("%d warnings, and a limit of %d", n, limit)
		}

		diagnose := func() (check dashboard.Check) {
			report, err := dashboard.Inspect(b.web).Doctor(ctx)
			b.must(err)
			for _, c := range report.Checks {
				if c.Code == "job_retention" {
					check = c
				} else if c.Level != "ok" {
					b.t.Errorf("%+v", c)
				}
			}
			return check
		}
		if c := diagnose(); c.Level != "warn" || !strings.Contains(c.Found, " min instead of 24 hours") || !strings.HasSuffix(c.Fix, "jobs --max-bytes 2097152") {
			b.t.Errorf("%+v", c)
		}
		_, err = b.web.Streams().Update(ctx, "jobs", cluster.StreamLimits{MaxBytes: 16 << 20})
		if b.must(err); diagnose().Level != "ok" {
			b.t.Error("the doctor still warns after the bucket was enlarged")
		}
	})
}

// What remains of a job blocks new ones no more than its result does.
func TestRemainsOfJobsAreRemovedEarly(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		ctx := b.t.Context()
		b.startWorker("")
		for round := range 2 { // With these IDs, each round takes two thirds of the bucket.
			for n := range 14 {
				id := fmt.Sprint(round, "-", n, strings.Repeat("x", 10<<10))
				b.run("deleted" + id)
				b.must(jobs.Delete(ctx, b.web, "deleted"+id))
				b.must(jobs.Start(ctx, b.web, "canceled"+id, cluster.Any(), row{}, cluster.After(time.Hour)))
				b.must(jobs.Cancel(ctx, b.web, "canceled"+id))
				b.run("series"+id, jobs.Reusable())
			}
			if round == 0 {
				time.Sleep(2*time.Minute + time.Second) // The time is fake.
			}
		}
		id := "0-5" + strings.Repeat("x", 10<<10)
		if b.exists("canceled"+id) || b.exists("series"+id) {
			b.t.Error("a canceled job or a series of the first round is left")
		}
	})
}

// Without the means to raise the limit, the backlog finishes in several deduplication windows.
func TestResultsThatExceedTheReserveWaitForSpace(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		b.must(b.startWorker("").Leave(b.t.Context()))
		for n := range 15 {
			b.must(jobs.Start(b.t.Context(), b.web, rowID(n), cluster.Any(), row{}))
		}
		var runs atomic.Int32
		b.Join(cluster.Config{Node: "worker", NoProvision: true}, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[row]) (string, error) {
				runs.Add(1)
				return strings.Repeat("x", 100<<10), nil
			})
		})
		var waiters sync.WaitGroup
		for n := range 15 {
			waiters.Go(func() {
				if _, err := jobs.Result[string](b.t.Context(), b.web, rowID(n)); err != nil {
					b.t.Error(err)
				}
			})
		}
		if waiters.Wait(); runs.Load() != 15 || b.limit() != 1<<20 {
			b.t.Errorf("%d runs, and a limit of %d", runs.Load(), b.limit())
		}
	})
}

// Parents that fill the bucket could never finish if their children were refused like other new jobs.
func TestAcceptedJobsCanStartChildren(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		ctx, long := b.t.Context(), strings.Repeat("x", 10<<10)
		register := func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[row]) (string, error) { return "", nil })
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
				if err := jobs.Start(ctx, n, "child of "+m.ID, cluster.Any(), row{}); err != nil {
					return "", cluster.Permanent(err)
				}
				return "", nil
			})
		}
		b.must(b.join("worker", register).Leave(ctx))
		parents := 0
		for jobs.Start(ctx, b.web, rowID(parents)+long, cluster.Any(), encode{}) == nil {
			parents++
		}
		b.join("worker", register)
		for n := range parents {
			_, err := jobs.Result[string](ctx, b.web, rowID(n)+long)
			b.must(err)
		}
	})
}

// The server adds headers to the copy that it republishes, and a leaf node closes its connection if that is too large.
func TestRepublishedRecordFitsInAMessage(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[row]) (string, error) {
				return strings.Repeat("x", m.Body.N), nil
			})
		})
		limit := int(n.Conn().MaxPayload())
		var largest atomic.Int64
		if _, err := n.Conn().Subscribe("catga.test.job.*", func(m *nats.Msg) {
			largest.Store(max(largest.Load(), int64(m.Size()-len(m.Subject))))
		}); err != nil {
			t.Fatal(err)
		}
		for spare := 250; spare <= 750; spare += 100 {
			start(t, n, rowID(spare), row{N: limit - spare})
			_, _ = jobs.Result[string](t.Context(), n, rowID(spare)) // Only the smaller results fit.
		}
		if size := int(largest.Load()); size > limit || size < limit-200 {
			t.Errorf("the largest copy has %d bytes, and the limit is %d", size, limit)
		}
	})
}

func TestJobsWithinTheDeduplicationWindowStay(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		b.startWorker(strings.Repeat("x", 10<<10))
		n := 0
		for ; jobs.Start(b.t.Context(), b.web, rowID(n), cluster.Any(), row{}) == nil; n++ {
			time.Sleep(time.Second) // The time is fake.
		}
		if n > 110 || !b.exists(rowID(0)) {
			b.t.Fatalf("%d jobs were accepted within the window, and the first one exists: %v", n, b.exists(rowID(0)))
		}
		time.Sleep(time.Minute) // The time is fake.
		b.run(rowID(n))
	})
}
