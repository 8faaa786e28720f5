package jobs_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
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
