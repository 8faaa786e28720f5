package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// Many jobs start, store a step and finish together, so their writes share atomic batches if the bucket allows that and
// the disk is slow enough. The writes of the canceled job conflict.
func TestConcurrentWritesKeepTheirOutcomes(t *testing.T) {
	const count, canceled = 150, 17
	for _, allowBatches := range []bool{true, false} {
		t.Run(fmt.Sprint("batches=", allowBatches), func(t *testing.T) {
			t.Parallel()
			srv := natstest.Start(t, natstest.ConfigText("jetstream { max_file_store: 1TB, sync_interval: always }"))
			n, err := cluster.New(natstest.Dial(t, srv.URL()), cluster.Config{Cluster: "c"})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = n.Close() })
			var begun atomic.Int32
			proceed := make(chan struct{})
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reindex]) (int, error) {
				return jobs.Step(ctx, "step", func(context.Context) (int, error) {
					begun.Add(1)
					select {
					case <-proceed:
					case <-t.Context().Done():
					}
					return m.Body.Version, nil
				})
			}, cluster.Concurrency(count))
			if err := n.Join(t.Context()); err != nil {
				t.Fatal(err)
			}
			is(t, n, "x", "not found 0") // This creates the bucket.
			if !allowBatches {
				disallowBatches(t, n)
			}
			var callers sync.WaitGroup
			for i := range count {
				callers.Go(func() {
					if err := jobs.Start(t.Context(), n, strconv.Itoa(i), cluster.Any(), reindex{i}); err != nil {
						t.Error(err)
					}
					got, err := jobs.Result[int](t.Context(), n, strconv.Itoa(i))
					if i == canceled && !errors.Is(err, jobs.ErrCanceled) || i != canceled && (err != nil || got != i) {
						t.Errorf("job %d returned %d, %v", i, got, err)
					}
				})
			}
			t.Cleanup(callers.Wait)
			natstest.Eventually(t, "all jobs run", func() bool { return begun.Load() >= count })
			if err := jobs.Cancel(t.Context(), n, strconv.Itoa(canceled)); err != nil {
				t.Fatal(err)
			}
			close(proceed)
			callers.Wait()
			changed, err := n.Streams().Upgrade(t.Context())
			if want := map[bool]string{true: "[]", false: "[jobs]"}[allowBatches]; err != nil || fmt.Sprint(changed) != want {
				t.Errorf("Upgrade returned %v, %v, want %s", changed, err, want)
			}
		})
	}
}

// disallowBatches gives the bucket the configuration of earlier releases.
func disallowBatches(t *testing.T, n *cluster.Node) {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	if err != nil {
		t.Fatal(err)
	}
	bucket, err := js.Stream(t.Context(), "KV_catga-jobs_c")
	if err != nil {
		t.Fatal(err)
	}
	config := bucket.CachedInfo().Config
	config.AllowAtomicPublish = false
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}
