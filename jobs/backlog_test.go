package jobs_test

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// Old credentials may allow no direct gets, and old streams no atomic batches.
func TestBacklogDrainsWithOldCredentialsAndStreams(t *testing.T) {
	const count = 300
	server := natstest.Start(t, natstest.ConfigText(`authorization { users: [{user: old, password: old, permissions: {
		publish: {deny: ["$JS.API.DIRECT.GET.KV_catga-jobs_test", "$JS.API.DIRECT.GET.catga_test_WORK"]}}}] }`))
	n, err := cluster.New(natstest.Dial(t, server.URL(), nats.UserInfo("old", "old")), cluster.Config{Cluster: "test"})
	wantError(t, err, nil)
	defer n.Close()
	var log runLog
	log.register(n)
	wantError(t, n.Join(t.Context()), nil)
	is(t, n, "x", "not found 0") // This creates the bucket.
	js, _ := jetstream.New(n.Conn())
	for _, stream := range []wire.Stream{wire.Jobs, wire.Work} {
		config := openStream(t, n, stream).CachedInfo().Config
		config.AllowAtomicPublish = false
		_, err := js.UpdateStream(t.Context(), config)
		wantError(t, err, nil)
	}
	wantError(t, n.PauseKind(t.Context(), "reindex"), nil)
	wantError(t, jobs.StartBatch(t.Context(), n, newItems(count)), nil)
	wantError(t, n.ResumeKind(t.Context(), "reindex"), nil)
	natstest.Eventually(t, "all jobs run", func() bool { return len(log.list()) >= count })
	for _, item := range newItems(count) {
		_, err := jobs.Result[int](t.Context(), n, item.ID)
		wantError(t, err, nil)
	}
	log.expectEachOnce(t, count)
}

// The first jobs of a backlog leave their outcomes to the committer, and a job without a backlog stores its own.
func TestBacklogStoresTheSameRecords(t *testing.T) {
	natstest.Heavy(t)
	features := []string{"plain", "progress", "step", "child", "undo", "signal", "awaited"}
	natstest.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			handleExports(n)
			handleFlows(useFeature, cluster.Concurrency(8))(n)
		})
		records := jobstore.New(jobstore.Config{NC: n.Conn(), Cluster: wire.Cluster(n.Cluster())})
		for _, backlog := range []int{0, 200} {
			wantError(t, n.PauseKind(ctx, "flow"), nil)
			for _, feature := range features {
				startFlows(t, n, cluster.Any(), fmt.Sprint(feature, " ", backlog))
			}
			for i := range backlog {
				startFlows(t, n, cluster.Any(), fmt.Sprint("filler ", i))
			}
			wantError(t, jobs.Signal(ctx, n, fmt.Sprint("signal ", backlog), "unread", 7), nil)
			_, err := records.Update(ctx, fmt.Sprint("awaited ", backlog), jobrecord.Await{Waiter: "w", Timer: "t"})
			wantError(t, err, nil)
			wantError(t, n.ResumeKind(ctx, "flow"), nil)
			time.Sleep(5 * time.Second) // The jobs run.
		}
		for _, feature := range features {
			var both [2]jobrecord.Record
			for i, id := range []string{feature + " 0", feature + " 200"} {
				j, err := records.Read(ctx, id)
				wantError(t, err, nil)
				both[i] = withoutIdentity(j)
			}
			if both[0].State != jobrecord.Done || !reflect.DeepEqual(both[0], both[1]) {
				t.Errorf("%s: the record is\n%+v\nand in a backlog\n%+v", feature, both[0], both[1])
			}
		}
	})
}

func useFeature(ctx context.Context, n *cluster.Node, id string) (int, error) {
	switch feature, _, _ := strings.Cut(id, " "); feature {
	case "progress":
		jobs.Progress(ctx, "almost")
	case "step":
		return jobs.Step(ctx, "step", func(context.Context) (int, error) { return 1, nil })
	case "child":
		return 2, jobs.Start(ctx, n, "child of "+id, cluster.Any(), export{})
	case "undo":
		jobs.Undo(ctx, "undo", func(context.Context) error { return nil })
	}
	return 3, nil
}

// withoutIdentity removes the names, times and revisions in which any two jobs differ.
func withoutIdentity(j jobrecord.Record) jobrecord.Record {
	j.ID, j.Notes.Incarnation, j.Revision = "", "", 0
	j.Created, j.Ended, j.Changed = 0, 0, time.Time{}
	j.Expires = time.Time{}
	for i := range j.Attempts {
		j.Attempts[i].Began = 0
	}
	for i := range j.Finished {
		j.Finished[i].At, j.Finished[i].Since = 0, 0
	}
	clear(j.Children)
	for key, s := range j.Notes.Signals {
		s.At, s.Micros, s.Order = 0, 0, 0
		j.Notes.Signals[key] = s
	}
	return j
}
