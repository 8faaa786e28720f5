package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const shortRetention = 2 * time.Minute

// crashRig is a server whose files a test can change, and a count of the runs of each job.
type crashRig struct {
	t       *testing.T
	dir     string
	server  *testbed.Server
	records *jobstore.Store

	repaired atomic.Bool
	mu       sync.Mutex
	runs     map[string]int
}

func newCrashRig(t *testing.T) *crashRig {
	r := &crashRig{t: t, dir: t.TempDir(), runs: map[string]int{}}
	server, err := testbed.Start(t.Context(), testbed.Config{Dir: r.dir})
	wantError(t, err, nil)
	t.Cleanup(server.Close)
	r.server = server
	r.records = jobstore.New(jobstore.Config{NC: server.Conn(), Cluster: "shop"})
	return r
}

func (r *crashRig) join(id string, register func(*cluster.Node)) *cluster.Node {
	nc, err := cluster.Dial(r.t.Context(), "", nats.InProcessServer(r.server.NewLink(id)))
	wantError(r.t, err, nil)
	r.t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{
		Cluster: "shop", Node: id, MaxBytes: 512 << 20, Sends: []cluster.Message{pay{}, reindex{}},
	})
	wantError(r.t, err, nil)
	r.t.Cleanup(func() { _ = n.Close() })
	if register != nil {
		register(n)
	}
	wantError(r.t, n.Join(r.t.Context()), nil)
	return n
}

// joinWorker returns a node whose jobs do what their ID says.
func (r *crashRig) joinWorker(id string) *cluster.Node {
	return r.join(id, handleFlows(func(ctx context.Context, n *cluster.Node, id string) (bool, error) {
		_, err := jobs.Step(ctx, "count", func(context.Context) (bool, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.runs[id]++
			return true, nil
		})
		if err != nil {
			return false, err
		}

		switch id {
		case "signaled":
			return jobs.AwaitSignal[bool](ctx, "go", day)
		case "napper":
			return true, jobs.Sleep(ctx, "nap", 30*time.Second)
		case "sleeper":
			return true, jobs.Sleep(ctx, "nap", 4*time.Minute)
		case "parent":
			if err := jobs.Start(ctx, n, "child", cluster.Any(), flow{}, cluster.After(5*time.Minute)); err != nil {
				return false, err
			}
			if err := jobs.Sleep(ctx, "nap", 4*time.Minute); err != nil {
				return false, err
			}
			return true, jobs.AwaitJobs(ctx, "child")
		case "flaky":
			if !r.repaired.Load() {
				return false, cluster.Permanent(errors.New("not yet"))
			}
		case "backoff":
			if !r.repaired.Load() {
				return false, cluster.RetryAfter(4*time.Minute, errors.New("not yet"))
			}
		}
		return true, nil
	}, jobs.Retention(shortRetention)))
}

func (r *crashRig) wantRuns(want int, ids ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if r.runs[id] != want {
			r.t.Errorf("job %s has run %d times, want %d", id, r.runs[id], want)
		}
	}
}

// restart calls change while the server is stopped, and waits for the nodes to reconnect.
func (r *crashRig) restart(change func()) {
	wantError(r.t, r.server.Stop(), nil)
	change()
	wantError(r.t, r.server.Resume(r.t.Context()), nil)
	time.Sleep(3 * time.Second) // The nodes reconnect.
}

// crash restarts the server without the index that it writes when it stops cleanly.
func (r *crashRig) crash() {
	r.restart(func() {
		indexes, _ := filepath.Glob(filepath.Join(r.dir, "*", "*", "streams", "*jobs*", "msgs", "index.db"))
		if len(indexes) != 1 {
			r.t.Fatalf("the bucket of jobs has the index files %q, want one", indexes)
		}
		wantError(r.t, os.Remove(indexes[0]), nil)
	})
}

// readStored returns the record of a job as an earlier release sees it.
func (r *crashRig) readStored(id string) jobrecord.Record {
	m, err := r.records.ReadEntry(r.t.Context(), r.records.Subject(id))
	wantError(r.t, err, nil)
	j, err := jobstore.Decode(m)
	wantError(r.t, err, nil)
	return j
}

// crashAndRevive checks that the crash brings back records of the jobs, without which a test would prove nothing.
func (r *crashRig) crashAndRevive(ids ...string) {
	r.t.Helper()
	for _, id := range ids {
		if j := r.readStored(id); j.Revision != 0 {
			r.t.Fatalf("job %s still has a record before the crash: %+v", id, j)
		}
	}
	r.crash()
	for _, id := range ids {
		if r.readStored(id).Revision == 0 {
			r.t.Fatalf("the crash has not revived job %s", id)
		}
	}
}

// plantCensus stores a census that excludes every record.
func (r *crashRig) plantCensus() {
	c, err := r.records.ReadCensus(r.t.Context())
	wantError(r.t, err, nil)
	wantError(r.t, r.records.WriteCensus(r.t.Context(), &c), nil)
	c.Census = census.Census{Through: c.Revision}
	wantError(r.t, r.records.WriteCensus(r.t.Context(), &c), nil)
}

// removeIndex does what its expiry would. Until then, it hides some revived records from every search.
func removeIndex(t *testing.T, n *cluster.Node) {
	bucket := openStream(t, n, wire.Jobs)
	info, err := bucket.Info(t.Context(), jetstream.WithSubjectFilter(">"))
	wantError(t, err, nil)
	for subject := range info.State.Subjects {
		if wire.IsJobIndexKey(subject[strings.LastIndexByte(subject, '.')+1:]) {
			wantError(t, bucket.Purge(t.Context(), jetstream.WithPurgeSubject(subject)), nil)
		}
	}
}

func wantGone(t *testing.T, n *cluster.Node, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if j, err := jobs.Get(t.Context(), n, id); !errors.Is(err, jobs.ErrNotFound) {
			t.Errorf("job %s is %q (%v), want ErrNotFound", id, j.State, err)
		}
	}
}

func TestCrashRevivesNoFinishedJob(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker, web := t.Context(), r.joinWorker("worker"), r.join("web", nil)
		finished := []string{"quick", "napper", "flaky", "restarted", "resent"}
		startFlows(t, web, cluster.Any(), "signaled")
		startFlows(t, web, cluster.Any(), finished...)
		time.Sleep(30 * time.Second) // The census lists the jobs that are suspended or have failed.
		r.repaired.Store(true)
		wantError(t, jobs.Retry(ctx, web, "flaky"), nil)
		time.Sleep(shortRetention + 10*time.Second)

		removeIndex(t, web)
		r.crashAndRevive(finished...)
		wantGone(t, web, finished...)
		wantListed(t, web, jobs.Filter{}, "signaled")
		wantError(t, jobs.Signal(ctx, web, "napper", "go", true), jobs.ErrNotFound)
		wantError(t, jobs.Cancel(ctx, web, "quick"), jobs.ErrNotFound)

		// Neither job may inherit the step of its predecessor.
		start(t, web, "restarted", flow{}, jobs.FailIfExists())
		wantError(t, web.Send(ctx, cluster.Any(), flow{}, cluster.ID("resent")), nil)
		time.Sleep(time.Second)
		r.wantRuns(2, "restarted", "resent")

		wantError(t, worker.Close(), nil)
		r.joinWorker("successor")
		time.Sleep(3 * time.Minute)
		r.wantRuns(1, "quick", "napper", "flaky")
		wantGone(t, web, finished...)
		if j := r.readStored("quick"); j.State != "" {
			t.Errorf("after a rollback, the revived job would be %s", j.State)
		}

		start(t, web, "quick", flow{}, jobs.FailIfExists())
		wantError(t, jobs.Signal(ctx, web, "signaled", "go", true), nil)
		time.Sleep(time.Second)
		r.wantRuns(2, "quick")
		wantFlow(t, web, "signaled", jobs.Done, "true")
	})
}

func TestCrashRevivesNoSeries(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker := t.Context(), r.joinWorker("worker")
		ids := []string{"series", "plain", "sent", "other kind"}
		start(t, worker, "pending", flow{}, jobs.Coalesce(), cluster.After(day))
		for _, id := range ids {
			start(t, worker, id, flow{}, jobs.Coalesce())
		}
		time.Sleep(shortRetention + 10*time.Second)

		r.crashAndRevive(ids...)
		wantGone(t, worker, ids...)
		start(t, worker, "series", flow{}, jobs.Reusable(), jobs.FailIfExists())
		start(t, worker, "plain", flow{}, jobs.FailIfExists())
		start(t, worker, "other kind", pay{}, jobs.Coalesce())
		wantError(t, worker.Send(ctx, cluster.Any(), flow{}, cluster.ID("sent")), nil)
		wantError(t, jobs.Start(ctx, worker, "pending", cluster.Any(), pay{}), jobrecord.ErrIDInUse)
		time.Sleep(time.Second)
		for _, id := range []string{"series", "plain", "sent"} {
			wantFlow(t, worker, id, jobs.Done, "true")
		}
	})
}

// Pages, pushed values and the parts of an input return too, but their keys name the job that has written them.
func TestNewJobIgnoresTheRevivedEntriesOfItsID(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		var steps atomic.Int64
		ctx := t.Context()
		worker := r.join("worker", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[newsletter]) (string, error) {
				if err := runRows(ctx, 0, 40, 1000, &steps); err != nil {
					return "", err
				}
				var pushed string
				_, err := jobs.AwaitAny(ctx, "wait", day, jobs.OnPush("item", &pushed))
				return m.Body.Text[:1] + pushed, err
			}, jobs.Retention(shortRetention))
		})
		run := func(letter string) {
			start(t, worker, "x", newsletter{strings.Repeat(letter, 100_000)}, jobs.FailIfExists())
			time.Sleep(time.Second)
			wantError(t, jobs.Push(ctx, worker, "x", "item", letter), nil)
			time.Sleep(time.Second)
			wantFlow(t, worker, "x", jobs.Done, letter+letter)
		}
		run("a")
		time.Sleep(shortRetention + 2*time.Minute)

		r.crashAndRevive("x")
		if entries := listJobSubjects(t, openStream(t, worker, wire.Jobs)); len(entries) < 4 {
			t.Fatalf("the crash has revived only %v, want a record, a page, a value and an input", entries)
		}
		run("b")
		if steps.Load() != 2*40 {
			t.Errorf("the two jobs have executed %d steps, want 40 each", steps.Load())
		}
	})
}

// No node is left to take the census after the job has finished.
func TestCrashRevivesNoJobOfAWorkerThatHasLeft(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		worker := r.joinWorker("worker")
		start(t, worker, "unhandled", pay{}) // It keeps the storage block.
		startFlows(t, worker, cluster.Any(), "quick")
		time.Sleep(time.Second)
		wantError(t, worker.Leave(t.Context()), nil)
		time.Sleep(shortRetention + 10*time.Second)

		r.crashAndRevive("quick")
		worker = r.joinWorker("worker")
		wantGone(t, worker, "quick")
		time.Sleep(2 * time.Minute)
		r.wantRuns(1, "quick")
	})
}

func TestCensusListsAJobThatHasLostItsMessage(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker := t.Context(), r.joinWorker("worker")
		wantError(t, worker.PauseKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		startFlows(t, worker, cluster.Any(), "lost")
		time.Sleep(3 * time.Minute)
		r.crash()

		wantError(t, openStream(t, worker, wire.Work).Purge(ctx), nil)
		wantError(t, worker.ResumeKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Minute)
		r.wantRuns(1, "lost")
	})
}

// The reconciler shelves a record without searching the queues, so this is also the case of a search that finds nothing.
func TestWrongCensusCostsNoJob(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker := t.Context(), r.joinWorker("worker")
		startFlows(t, worker, cluster.Any(), "signaled", "sleeper", "parent", "backoff")
		start(t, worker, "delayed", flow{}, cluster.After(4*time.Minute))
		time.Sleep(time.Second)
		wantError(t, worker.PauseKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		startFlows(t, worker, cluster.Any(), "queued")
		startFlows(t, worker, cluster.Key("k"), "keyed")
		startFlows(t, worker, cluster.To("worker"), "mailed")
		start(t, worker, "large", flow{strings.Repeat("x", 40_000)})
		time.Sleep(70 * time.Second)

		r.plantCensus()
		r.restart(func() {}) // The reconciler looks at every record again.
		time.Sleep(30 * time.Second)
		for _, id := range []string{"backoff", "delayed", "child", "queued", "keyed", "mailed", "large"} {
			if j := r.readStored(id); j.Shelved == "" {
				t.Fatalf("the planted census has not shelved job %s: %+v", id, j)
			}
		}

		r.repaired.Store(true)
		wantError(t, jobs.Signal(ctx, worker, "signaled", "go", true), nil)
		wantError(t, worker.ResumeKind(ctx, "flow"), nil)
		time.Sleep(10 * time.Second)
		for _, id := range []string{"signaled", "queued", "keyed", "mailed", "large"} {
			wantFlow(t, worker, id, jobs.Done, "true")
		}
		time.Sleep(200 * time.Second)
		for _, id := range []string{"sleeper", "backoff", "delayed", "child", "parent"} {
			wantFlow(t, worker, id, jobs.Done, "true")
		}
		r.wantRuns(1, "signaled", "queued", "keyed", "mailed", "large", "sleeper", "backoff", "delayed", "child", "parent")
	})
}

// The restored job has finished in the history that the nodes have seen, and the new one reuses a sequence of that history.
func TestCensusIsRestoredWithItsJobs(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker, backup := t.Context(), r.joinWorker("worker"), t.TempDir()
		wantError(t, worker.PauseKind(ctx, "flow"), nil)
		time.Sleep(2 * time.Second)
		startFlows(t, worker, cluster.Any(), "restored")
		time.Sleep(time.Minute)
		buckets, _ := filepath.Glob(filepath.Join(r.dir, "*", "*", "streams", "*jobs*"))
		r.restart(func() { wantError(t, os.CopyFS(backup, os.DirFS(buckets[0])), nil) })

		wantError(t, worker.ResumeKind(ctx, "flow"), nil)
		startFlows(t, worker, cluster.Any(), "a", "b", "c")
		time.Sleep(time.Minute)
		r.wantRuns(1, "restored")
		r.restart(func() {
			wantError(t, errors.Join(os.RemoveAll(buckets[0]), os.CopyFS(buckets[0], os.DirFS(backup))), nil)
		})

		wantFlow(t, worker, "restored", jobs.Waiting, "")
		start(t, worker, "new", flow{}, cluster.After(day))
		time.Sleep(2 * time.Minute)
		wantFlow(t, worker, "new", jobs.Waiting, "")
		r.wantRuns(2, "restored")
	})
}

func TestCensusRestsInAnIdleCluster(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		worker := r.joinWorker("worker")
		r.join("other", handleEncoding) // It has a reconciler of its own.
		startFlows(t, worker, cluster.Any(), "signaled", "quick")
		time.Sleep(time.Minute)

		before := openStream(t, worker, wire.Jobs).CachedInfo().State.LastSeq
		time.Sleep(5 * time.Minute)
		if after := openStream(t, worker, wire.Jobs).CachedInfo().State.LastSeq; after != before {
			t.Errorf("the idle cluster has written %d entries to the bucket of jobs, want none", after-before)
		}
	})
}

func TestCensusOfABacklog(t *testing.T) {
	natstest.Heavy(t)
	testCensusOfBacklog(t, 3000)
}

func TestCensusOfALargeBacklog(t *testing.T) {
	natstest.Slow(t)
	testCensusOfBacklog(t, 200_000)
}

// testCensusOfBacklog lets jobs finish before, within and behind a backlog that stays.
func testCensusOfBacklog(t *testing.T, size int) {
	natstest.Bubble(t, func(t *testing.T) {
		r := newCrashRig(t)
		ctx, worker := t.Context(), r.joinWorker("worker")
		start(t, worker, "before", flow{}, cluster.After(30*time.Second))
		for i, items := 0, newItems(size); i < size; i += 1000 {
			if i == size/2000*1000 {
				start(t, worker, "within", flow{}, cluster.After(30*time.Second))
			}
			wantError(t, jobs.StartBatch(ctx, worker, items[i:i+1000]), nil)
		}
		startFlows(t, worker, cluster.Any(), "behind")
		time.Sleep(shortRetention + 40*time.Second)

		finished := []string{"before", "within", "behind"}
		r.crashAndRevive(finished...)
		wantGone(t, worker, finished...)
		if got := count(t, worker, jobs.Filter{}).States; fmt.Sprint(got) != fmt.Sprintf("map[waiting:%d]", size) {
			t.Errorf("the jobs are %v, want %d waiting ones", got, size)
		}

		c, err := r.records.ReadCensus(ctx)
		wantError(t, err, nil)
		if bytes := len(c.Encode()); bytes > size/20 {
			t.Errorf("the census of %d jobs has %d bytes, want at most %d", size, bytes, size/20)
		}
	})
}
