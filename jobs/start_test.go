package jobs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// The ctx of Start ends before the message is stored. Then there is no job.
func TestStartTakesTooLong(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", nil)
		is(t, n, "x", "not found 0") // creates the bucket
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := jobs.Start(ctx, n, "x", cluster.Any(), encode{})
		if !errors.Is(err, cluster.ErrNotDelivered) {
			t.Fatal(err)
		}
		t.Log(err)
		is(t, n, "x", "not found 0")
	})
}

// Two processes start the same job at the same moment, and only the second one finds a node that handles it. Its job can
// be found.
func TestTwoStartOneJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		one, two := c.Node("one", nil), c.Node("two", nil)
		is(t, one, "x", "not found 0") // creates the bucket
		first := make(chan error)
		go func() { first <- jobs.Start(t.Context(), one, "x", cluster.Any(), encode{}, cluster.After(time.Hour)) }()
		second := make(chan error)
		time.Sleep(200 * time.Millisecond)
		go func() { second <- jobs.Start(t.Context(), two, "x", cluster.Any(), encode{}, cluster.After(time.Hour)) }()
		if err := <-first; !errors.Is(err, cluster.ErrNoHandler) {
			t.Error(err)
		}
		time.Sleep(50 * time.Millisecond)
		c.Node("worker", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) { return "", nil })
		})
		if err := <-second; err != nil {
			t.Fatal(err)
		}
		is(t, two, "x", "waiting 0")
	})
}

// The message of the first start is refused, and a second start stores one and crashes. A third start then finds both the
// record and a message, just before the first one withdraws the job.
func TestRepeatedStartKeepsTheJobFromBeingWithdrawn(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), clustertest.New(t)
		n := c.Node("n", handleByID(nil))
		startFlows(t, n, cluster.Any(), "creates the bucket")
		time.Sleep(time.Second)
		wantError(t, n.PauseKind(ctx, "flow"), nil)
		for _, id := range []string{"first", "second"} {
			starter := c.Node(id, nil)
			killed := c.KillAtWrite(id, map[string]int{"first": 2, "second": 3}[id])
			if _ = jobs.Start(ctx, starter, "x", cluster.Any(), flow{}); !killed() {
				t.Fatalf("the %s start has not reached its last write", id)
			}
		}
		if count, err := n.Queued().Count(ctx, cluster.QueuedFilter{ID: "x"}); count != 1 {
			t.Fatalf("the job has %d messages, %v", count, err)
		}
		startFlows(t, n, cluster.Any(), "x")

		records := jobstore.New(jobstore.Config{NC: n.Conn(), Cluster: wire.Cluster(n.Cluster())})
		_, err := records.UpdateFunc(ctx, "x", func(j *jobrecord.Record) jobrecord.Event {
			return jobrecord.Withdraw{Incarnation: j.Notes.Incarnation}
		})
		wantError(t, err, jobrecord.ErrExists)
		wantError(t, n.ResumeKind(ctx, "flow"), nil)
		time.Sleep(5 * time.Second)
		wantFlow(t, n, "x", jobs.Done, "true")
	})
}
