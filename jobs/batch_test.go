package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func newItems(count int) (items []jobs.BatchItem) {
	for i := range count {
		items = append(items, jobs.BatchItem{ID: strconv.Itoa(i), Message: reindex{i}})
	}
	return items
}

// runLog records the versions of reindex that have run.
type runLog struct {
	mu       sync.Mutex
	versions []int
}

func (l *runLog) handle(_ context.Context, m *cluster.Msg[reindex]) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.versions = append(l.versions, m.Body.Version)
	return m.Body.Version, nil
}

func (l *runLog) register(n *cluster.Node) { jobs.Handle(n, l.handle) }

func (l *runLog) list() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.versions)
}

func (l *runLog) expectEachOnce(t *testing.T, count int) {
	t.Helper()
	if got := slices.Sorted(slices.Values(l.list())); len(got) != count || len(slices.Compact(got)) != count {
		t.Errorf("want %d different runs, got %v", count, l.list())
	}
}

func batchErrors(t *testing.T, err error) []error {
	t.Helper()
	batch, ok := errors.AsType[*cluster.BatchError](err)
	if !ok {
		t.Fatalf("got %v, want a BatchError", err)
	}
	return batch.Errors
}

// slowDownDisk makes the server appear to sync every write of a node, so that its batches are atomic.
func slowDownDisk(n *cluster.Node) {
	n.Conn().Opts.InProcessServer.(interface{ SetSyncTime(time.Duration) }).SetSyncTime(time.Millisecond)
}

func TestBatchSharesWritesAndCanBeRepeated(t *testing.T) {
	const count = 200
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var log runLog
		n := c.Node("n", log.register)
		is(t, n, "x", "not found 0") // This creates the bucket.
		wantError(t, n.Pause("reindex"), nil)
		slowDownDisk(n)
		items := newItems(count)
		wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
		js, _ := jetstream.New(n.Conn())
		for _, name := range []string{"catga_test_WORK", "KV_catga-jobs_test"} {
			stream, err := js.Stream(t.Context(), name)
			wantError(t, err, nil)
			batched := 0
			for i := range uint64(count) {
				if m, err := stream.GetMsg(t.Context(), stream.CachedInfo().State.FirstSeq+i); err == nil && write.IsFromBatch(m.Header) {
					batched++
				}
			}
			if batched < count/4 {
				t.Errorf("only %d writes to %s were in atomic batches", batched, name)
			}
		}
		wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
		if sent := clustertest.Sent[reindex](c); len(sent) != count {
			t.Errorf("%d messages were sent", len(sent))
		}
		wantError(t, n.Resume("reindex"), nil)
		c.Settle()
		log.expectEachOnce(t, count)
	})
}

func TestBatchWhoseRepliesAreLostRunsEachJobOnce(t *testing.T) {
	natstest.Heavy(t)
	const count = 100
	for _, write := range []int{1, 40, 49, 50, 90, 120} {
		natstest.Bubble(t, func(t *testing.T) {
			c := clustertest.New(t)
			var log runLog
			c.Node("worker", log.register)
			n := c.Node("n", nil)
			is(t, n, "x", "not found 0")
			slowDownDisk(n)
			c.LoseReply("n", write)
			wantError(t, jobs.StartBatch(t.Context(), n, newItems(count), jobs.FailIfExists()), nil)
			c.Settle()
			log.expectEachOnce(t, count)
		})
	}
}

func TestBatchReportsEachOutcome(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var log runLog
		n := c.Node("n", log.register)
		start(t, n, "old", reindex{0})
		huge := cluster.Header("X", strings.Repeat("x", 70<<10))
		cases := []struct {
			item jobs.BatchItem
			want error
		}{
			{jobs.BatchItem{ID: "old", Message: reindex{-1}}, cluster.ErrDuplicate},
			{jobs.BatchItem{ID: "new", Message: reindex{1}}, nil},
			{jobs.BatchItem{ID: "new", Message: reindex{-2}, To: cluster.Key("k")}, cluster.ErrDuplicate},
			{jobs.BatchItem{ID: "after a duplicate", Message: reindex{2}, To: cluster.Key("k")}, nil},
			{jobs.BatchItem{ID: "huge", Message: reindex{-3}, To: cluster.Key("k"), Options: []cluster.SendOption{huge}}, cluster.ErrTooLarge},
			{jobs.BatchItem{ID: "after a failure", Message: reindex{-4}, To: cluster.Key("k")}, cluster.ErrNotDelivered},
			{jobs.BatchItem{ID: "other key", Message: reindex{3}, To: cluster.Key("l")}, nil},
			{jobs.BatchItem{ID: "series", Message: reindex{4}, Options: []cluster.SendOption{jobs.Reusable()}}, nil},
			{jobs.BatchItem{ID: "unhandled", Message: pay{}}, cluster.ErrNoHandler},
		}
		var items []jobs.BatchItem
		for _, c := range cases {
			items = append(items, c.item)
		}
		err := jobs.StartBatch(t.Context(), n, items, jobs.FailIfExists())
		for i, err := range batchErrors(t, err) {
			if !errors.Is(err, cases[i].want) {
				t.Errorf("item %d: got %v, want %v", i, err, cases[i].want)
			}
		}
		if errors.Is(err, cluster.ErrDuplicate) || !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("the duplicates hide the jobs that have not started: %v", err)
		}
		wantError(t, jobs.StartBatch(t.Context(), n, items[:2], jobs.FailIfExists()), cluster.ErrDuplicate)
		c.Settle()
		if got := slices.Sorted(slices.Values(log.list())); !slices.Equal(got, []int{0, 1, 2, 3, 4}) {
			t.Error("runs:", got)
		}
		is(t, n, "after a failure", "not found 0")
	})
}

func TestInvalidBatchStartsNothing(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", new(runLog).register)
		wantError(t, jobs.StartBatch(t.Context(), n, nil), nil)
		for _, bad := range []jobs.BatchItem{{Message: reindex{}}, {ID: "x"}, {ID: "x", Message: reindex{}, To: cluster.All()}} {
			err := jobs.StartBatch(t.Context(), n, append(newItems(1), bad))
			if !errors.Is(err, cluster.ErrNotDelivered) || !strings.Contains(err.Error(), "item 1") {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		wantError(t, batchErrors(t, jobs.StartBatch(ctx, n, newItems(1)))[0], cluster.ErrNotDelivered)
		is(t, n, "0", "not found 0")
	})
}

func TestBatchKeepsTheOrderOfAKey(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var log runLog
		n := c.Node("n", log.register)
		items := newItems(20)
		for i := range items {
			items[i].To = cluster.Key("k")
		}
		wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
		c.Settle()
		if log.expectEachOnce(t, len(items)); !slices.IsSorted(log.list()) {
			t.Error("runs:", log.list())
		}
	})
}

func TestBatchGivesUpDuringAnOutage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", new(runLog).register)
		c.Cut("n")
		begin := time.Now()
		errs := batchErrors(t, jobs.StartBatch(t.Context(), n, newItems(3500)))
		if took := time.Since(begin); took > time.Minute+time.Second || slices.Contains(errs, nil) {
			t.Errorf("the batch took %v, and ends with %v", took, errs[len(errs)-1])
		}
		c.Heal("n")
	})
}

func TestBatchInAHandlerStartsChildren(t *testing.T) {
	const count = 70
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var parentRuns atomic.Int32
		n := c.Node("n", func(n *cluster.Node) {
			new(runLog).register(n)
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[pay]) (int, error) {
				parentRuns.Add(1)
				if err := jobs.StartBatch(ctx, n, newItems(count), cluster.After(time.Hour)); err != nil {
					return 0, err
				}
				return 0, jobs.AwaitJobs(ctx, "0")
			})
		})
		start(t, n, "parent", pay{})
		c.Settle()
		wantError(t, jobs.CancelWithChildren(t.Context(), n, "parent"), nil)
		for i := range count {
			if job, err := jobs.Get(t.Context(), n, fmt.Sprint(i)); err != nil || job.State != jobs.Canceled {
				t.Fatalf("child %d is %s after %d runs of its parent (%v)", i, job.State, parentRuns.Load(), err)
			}
		}
	})
}

type unencodable struct{}

func (unencodable) Kind() string { return reindex{}.Kind() }

func (unencodable) MarshalJSON() ([]byte, error) { panic("cannot encode") }

func TestBatchPanicsInItsCaller(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", new(runLog).register)
		defer func() {
			if v := recover(); v != "cannot encode" {
				t.Errorf("recovered %v", v)
			}
		}()
		t.Error("StartBatch returned", jobs.StartBatch(t.Context(), n, []jobs.BatchItem{{ID: "x", Message: unencodable{}}}))
	})
}
