package jobs_test

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// TestAllocationsPerJob counts what a node allocates. The server is another process, so its share does not hide a change.
func TestAllocationsPerJob(t *testing.T) {
	natstest.Scenario(t)
	const count, rounds = 1000, 3
	ctx := t.Context()
	n, err := cluster.New(natstest.Dial(t, natstest.Start(t).URL()), cluster.Config{Cluster: "test"})
	wantError(t, err, nil)
	defer n.Close()

	var runs atomic.Int64
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[reindex]) (int, error) {
		runs.Add(1)
		return m.Body.Version, nil
	})
	wantError(t, n.Join(ctx), nil)

	// A busy machine adds retries and periodic work to a round, so the best one counts.
	least := map[string]uint64{}
	measure := func(name string, jobCount uint64, f func()) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		if got := (after.Mallocs - before.Mallocs) / jobCount; least[name] == 0 || got < least[name] {
			least[name] = got
		}
	}

	for round := range rounds {
		items := newItems(2 * count)
		for i := range items {
			items[i].ID = fmt.Sprint(round, "-", i)
		}

		wantError(t, n.PauseKind(ctx, "reindex"), nil)
		measure("Start", count, func() {
			for _, item := range items[:count] {
				wantError(t, jobs.Start(ctx, n, item.ID, cluster.Any(), item.Message), nil)
			}
		})
		measure("StartBatch", count, func() { wantError(t, jobs.StartBatch(ctx, n, items[count:]), nil) })
		measure("a run in a backlog", 2*count, func() {
			wantError(t, n.ResumeKind(ctx, "reindex"), nil)
			natstest.Eventually(t, "all jobs run", func() bool { return runs.Load() >= int64(2*count*(round+1)) })
			_, err := jobs.Result[int](ctx, n, items[len(items)-1].ID)
			wantError(t, err, nil)
		})
	}

	// The limits leave about a dozen for noise.
	for name, limit := range map[string]uint64{"Start": 122, "StartBatch": 80, "a run in a backlog": 142} {
		if usesRaceDetector() { // It defeats pools at random.
			limit += limit / 4
		}
		t.Logf("%s makes %d allocations per job", name, least[name])
		if least[name] > limit {
			t.Errorf("%s makes %d allocations per job, want at most %d", name, least[name], limit)
		}
	}
}

func usesRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
