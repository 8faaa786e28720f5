//go:build long

package released_test

import (
	"sync/atomic"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobsearch"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/job/reconcile"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// The census of jobs has to catch up on the writes of the previous release.
func TestCensusSurvivesARollbackAndTheReturn(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	program := must(t, func() (string, error) { return previous.build("testdata/steps") })
	srv := natstest.Start(t)
	nc := natstest.Dial(t, srv.URL())
	records := jobstore.New(jobstore.Config{NC: nc, Cluster: "shop"})
	takeCensus := func() jobstore.StoredCensus {
		check(reconcile.CompleteCensus(bounded(t), records, &jobsearch.Index{NC: nc, Cluster: "shop"}))
		return must(t, func() (jobstore.StoredCensus, error) { return records.ReadCensus(bounded(t)) })
	}
	readRevision := func(id string) uint64 {
		j, err := records.Read(bounded(t), id)
		check(err)
		return j.Revision
	}

	// One job is queued when the rollback begins, and the record of another is shelved.
	sender, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "sender", Sends: []cluster.Message{rows{}}})
	check(err)
	t.Cleanup(func() { _ = sender.Close() })
	check(sender.Join(bounded(t)))
	check(jobs.Start(bounded(t), sender, "queued", cluster.Any(), rows{Steps: 1}))
	check(jobs.Start(bounded(t), sender, "shelved", cluster.Any(), rows{Steps: 1}))
	mistaken, err := records.Read(bounded(t), "shelved")
	check(err)
	check(records.Shelve(bounded(t), &mistaken))
	queued := readRevision("queued")
	if c := takeCensus(); c.Excludes(queued) {
		t.Fatalf("the census %+v excludes the queued job", c)
	}

	kill, count := startStepsOf(t, program, srv.URL(), `retried={"Steps":2,"StopAt":1,"Stop":"retry"}`)
	for _, id := range []string{"queued", "shelved"} {
		natstest.Eventually(t, "the previous release has finished "+id, func() bool {
			j, _ := jobs.Get(t.Context(), sender, id)
			return j.State == jobs.Done
		})
	}
	natstest.Eventually(t, "the previous release has run its own job", func() bool { return count("stopped retried") > 0 })
	kill()

	if c := takeCensus(); !c.Excludes(queued) || c.Excludes(readRevision("retried")) {
		t.Errorf("the census is %+v, want it to exclude revision %d and not %d", c, queued, readRevision("retried"))
	}
	var executed atomic.Int64
	n := joinSteps(t, srv.URL(), &executed)
	natstest.Eventually(t, "the job of the previous release is done", func() bool {
		got, _ := jobs.Result[string](bounded(t), n, "retried")
		return got == "retried"
	})
	if executed.Load() != 1 {
		natstest.Violationf(t, "%d steps were executed after the return, want 1", executed.Load())
	}
}
