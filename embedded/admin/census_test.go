package admin

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type approval struct{}

func (approval) Kind() string { return "approval" }

func joinApprover(t *testing.T, srv *embedded.Server) *cluster.Node {
	t.Helper()
	n, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "worker", MaxBytes: 16 << 20})
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[approval]) (bool, error) {
		return jobs.AwaitSignal[bool](ctx, "approved", time.Hour)
	})
	must(t, n.Join(within(t, time.Minute)))
	return n
}

func approve(t *testing.T, n *cluster.Node, id string) {
	t.Helper()
	ctx := within(t, time.Minute)
	must(t, jobs.Signal(ctx, n, id, "approved", true))
	_, err := jobs.Result[bool](ctx, n, id)
	must(t, err)
}

func growIntoThree(t *testing.T, dir string) *embedded.Server {
	t.Helper()
	peers, root := natstest.Addrs(t, 3), t.TempDir()
	servers, errs := make([]*embedded.Server, 3), make([]error, 3)
	var starting sync.WaitGroup
	for i, addr := range peers {
		name := fmt.Sprint("m", i+1)
		cfg := embedded.Config{
			Name: name, Dir: filepath.Join(root, name), SyncEvery: time.Hour,
			Cluster: embedded.Cluster{Name: "test", Addr: addr, Peers: peers, Grow: true},
		}
		if i == 0 {
			cfg.Dir = dir
		}
		starting.Go(func() {
			servers[i], errs[i] = embedded.Start(within(t, 3*time.Minute), cfg)
			if errs[i] == nil {
				t.Cleanup(func() { _ = servers[i].Close() })
			}
		})
	}
	starting.Wait()
	for _, err := range errs {
		must(t, err)
	}
	return servers[0]
}

// The census names records by their sequences, so every copy of a bucket has to preserve those.
func TestCensusOfJobsSurvivesACopy(t *testing.T) {
	natstest.Scenario(t)
	ctx, dir, backup := within(t, 10*time.Minute), t.TempDir(), t.TempDir()
	source := start(t, embedded.Config{Dir: dir, SyncEvery: time.Hour})
	openRecords := func(srv *embedded.Server) *jobstore.Store {
		return jobstore.New(jobstore.Config{NC: srv.Conn(), Cluster: "shop"})
	}

	n := joinApprover(t, source)
	for _, id := range []string{"finished", "waiting"} {
		must(t, jobs.Start(ctx, n, id, cluster.Any(), approval{}))
	}
	overwritten, err := openRecords(source).Read(ctx, "finished")
	must(t, err)
	approve(t, n, "finished")
	natstest.Eventually(t, "the census excludes the finished job", func() bool {
		c, _ := openRecords(source).ReadCensus(ctx)
		return c.Excludes(overwritten.Revision)
	})
	must(t, n.Leave(ctx))
	must(t, Backup(ctx, source, backup))
	must(t, source.Close())

	check := func(t *testing.T, srv *embedded.Server) {
		c, err := openRecords(srv).ReadCensus(ctx)
		must(t, err)
		waiting, err := openRecords(srv).Read(ctx, "waiting")
		must(t, err)
		if !c.Excludes(overwritten.Revision) || c.Excludes(waiting.Revision) {
			t.Errorf("the census is %+v, want it to exclude revision %d and not %d", c, overwritten.Revision, waiting.Revision)
		}

		n := joinApprover(t, srv)
		must(t, jobs.Start(ctx, n, "new", cluster.Any(), approval{}))
		approve(t, n, "waiting")
		approve(t, n, "new")
	}
	t.Run("Restore", func(t *testing.T) {
		restored := start(t, embedded.Config{Dir: t.TempDir(), SyncEvery: time.Hour})
		must(t, Restore(ctx, restored, backup))
		check(t, restored)
	})
	t.Run("Grow", func(t *testing.T) { check(t, growIntoThree(t, dir)) })
}
