//go:build long || hosts

package disks

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// overwriteCommand is the first argument of a program that keeps overwriting values in streams without replicas. Its workloads
// fill a block of the stream within about a second.
const overwriteCommand = "overwrite"

// jobsOnPlainServer is the workload whose server is not an embedded one, and so repairs nothing.
const jobsOnPlainServer = "jobs on a plain server"

const (
	overwrittenStore = "accounts"
	overwrittenKeys  = 100
	overwrittenBytes = 6000 // A job with a larger input shares no batch.
	jobsPerWave      = 200
)

// versionReport is a line of output of that program. The first one has what the server has recovered.
type versionReport struct {
	Versions       map[string]int // by key
	IsAcknowledged bool
}

func overwriteForever(workload string) {
	ctx := context.Background()
	cfg := must(embedded.ConfigFromEnv())
	if workload == jobsOnPlainServer {
		runRestlessJobs(ctx, must(jetstream.New(startPlainServer(ctx, cfg))))
		return
	}

	cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	srv := must(embedded.Start(ctx, cfg))
	js := must(jetstream.New(srv.Conn()))

	if workload == "jobs" {
		runSleepingJobs(ctx, js)
		return
	}

	store := must(state.Open[page](ctx, newUnreplicatedNode(js), overwrittenStore))
	found := map[string]int{}
	for key, p := range must(store.All(ctx)) {
		found[key] = p.Edition
	}
	natstest.Report(versionReport{Versions: found})

	var keys []string
	for n := range overwrittenKeys {
		keys = append(keys, fmt.Sprint("account.", n))
	}
	if workload == "transactions" {
		overwriteTogether(ctx, store, keys)
		return
	}
	for _, key := range keys {
		go overwriteAlone(ctx, store, key)
	}
	select {}
}

// startPlainServer starts a nats-server with "sync_interval: always".
func startPlainServer(ctx context.Context, cfg embedded.Config) *nats.Conn {
	srv := must(server.NewServer(&server.Options{
		ServerName: cfg.Name, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true,
		JetStream: true, StoreDir: cfg.Dir, SyncAlways: true, JetStreamMaxStore: cfg.MaxStore,
	}))
	srv.Start()
	if !srv.ReadyForConnections(patience) {
		panic("nats-server does not start")
	}
	return must(cluster.Dial(ctx, srv.ClientURL()))
}

func newUnreplicatedNode(js jetstream.JetStream) *cluster.Node {
	return must(cluster.New(js.Conn(), cluster.Config{Cluster: "shop", Replicas: 1, Log: slog.New(slog.DiscardHandler)}))
}

func nextPage(p page) page { return page{p.Edition + 1, strings.Repeat("x", overwrittenBytes)} }

// overwriteTogether gives half of the keys a TTL, which outlasts the test.
func overwriteTogether(ctx context.Context, store *state.Store[page], keys []string) {
	for {
		versions := map[string]int{}
		_, err := store.UpdateMany(ctx, keys, func(pages map[string]page) error {
			for _, key := range keys {
				pages[key] = nextPage(pages[key])
				versions[key] = pages[key].Edition
			}
			return nil
		}, state.TTL(24*time.Hour, keys[:len(keys)/2]...))
		if err == nil {
			natstest.Report(versionReport{versions, true})
		}
	}
}

func overwriteAlone(ctx context.Context, store *state.Store[page], key string) {
	for {
		p, err := store.Update(ctx, key, func(p *page) error {
			*p = nextPage(*p)
			return nil
		})
		if err == nil {
			natstest.Report(versionReport{map[string]int{key: p.Edition}, true})
		}
	}
}

type reminder struct{ Text string }

func (reminder) Kind() string { return "reminder" }

func remind(ctx context.Context, _ *cluster.Msg[reminder]) (string, error) {
	for n := range 3 {
		if err := jobs.Sleep(ctx, fmt.Sprint("pause ", n), time.Second); err != nil {
			return "", err
		}
	}
	return "sent", nil
}

// joinBesideJobs creates the jobs bucket again until a cluster has placed it on the server of this process.
func joinBesideJobs(ctx context.Context, js jetstream.JetStream) *cluster.Node {
	name := wire.Cluster("shop").Stream(wire.Jobs)
	for {
		node := newUnreplicatedNode(js)
		jobs.Handle(node, remind, cluster.Concurrency(256))
		must(0, node.Join(ctx))
		must(0, jobs.StartBatch(ctx, node, []jobs.BatchItem{{ID: rand.Text(), Message: reminder{}}}))
		if must(js.Stream(ctx, name)).CachedInfo().Cluster.Leader == js.Conn().ConnectedServerName() {
			return node
		}

		must(0, node.Close())
		must(0, js.DeleteStream(ctx, name))
	}
}

// reportRecoveredJobs gives the version 1 to each job whose record exists.
func reportRecoveredJobs(ctx context.Context, js jetstream.JetStream) {
	found := map[string]int{}
	stream, err := js.Stream(ctx, wire.Cluster("shop").Stream(wire.Jobs))
	if !errors.Is(err, jetstream.ErrStreamNotFound) { // The first run has none.
		for subject := range must(must(stream, err).Info(ctx, jetstream.WithSubjectFilter(">"))).State.Subjects {
			found[subject[strings.LastIndex(subject, ".")+1:]] = 1
		}
	}
	natstest.Report(versionReport{Versions: found})
}

// runRestlessJobs starts one wave of jobs that keep waking up together. Their long IDs and the small blocks of a small bucket
// make the server delete a block about once per wave of writes, however slowly it syncs.
func runRestlessJobs(ctx context.Context, js jetstream.JetStream) {
	reportRecoveredJobs(ctx, js)

	node := must(cluster.New(js.Conn(), cluster.Config{
		Cluster: "shop", Streams: map[string]cluster.StreamLimits{"jobs": {MaxBytes: 4 << 20}}, Log: slog.New(slog.DiscardHandler),
	}))
	jobs.Handle(node, func(ctx context.Context, _ *cluster.Msg[reminder]) (string, error) {
		for n := 0; ; n++ {
			if err := jobs.Sleep(ctx, fmt.Sprint(n), time.Second); err != nil {
				return "", err
			}
		}
	}, cluster.Concurrency(256))
	must(0, node.Join(ctx))

	started := map[string]int{}
	var items []jobs.BatchItem
	for range jobsPerWave {
		id := rand.Text() + strings.Repeat("x", overwrittenBytes)
		started[wire.JobKey(id)] = 1
		items = append(items, jobs.BatchItem{ID: id, Message: reminder{}})
	}
	must(0, node.Pause(reminder{}.Kind())) // The first jobs would compete with the remaining starts for the disk.
	must(0, jobs.StartBatch(ctx, node, items))
	must(0, node.Resume(reminder{}.Kind()))
	natstest.Report(versionReport{started, true})
	select {}
}

// runSleepingJobs starts waves of jobs that wake up together.
func runSleepingJobs(ctx context.Context, js jetstream.JetStream) {
	reportRecoveredJobs(ctx, js)

	node := joinBesideJobs(ctx, js)
	for range time.Tick(time.Second) {
		started := map[string]int{}
		var items []jobs.BatchItem
		for range jobsPerWave {
			id := rand.Text()
			started[wire.JobKey(id)] = 1
			items = append(items, jobs.BatchItem{ID: id, Message: reminder{strings.Repeat("x", overwrittenBytes)}})
		}
		if jobs.StartBatch(ctx, node, items) == nil {
			natstest.Report(versionReport{started, true})
		}
	}
}
