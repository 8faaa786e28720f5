package jobs_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/timers"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// Only one of the awaited jobs wakes the waiter, which polls the others.
func TestEveryAwaitedJobIsRetained(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
			if id == "waiter" {
				return true, jobs.AwaitJobs(ctx, "a", "b")
			}
			return jobs.AwaitSignal[bool](ctx, "go", day)
		}, jobs.Retention(2*time.Minute)))
		startFlows(t, n, cluster.Any(), "a", "b", "waiter")
		time.Sleep(time.Second) // All three are suspended.
		wantError(t, jobs.Signal(t.Context(), n, "a", "go", true), nil)
		time.Sleep(time.Second) // Job a finishes.
		wantFlow(t, n, "a", jobs.Done, "true")
		m, err := openStream(t, n, wire.Jobs).GetLastMsgForSubject(t.Context(), wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, wire.JobKey("a")))
		if err != nil || m.Header.Get(jetstream.MsgTTLHeader) != day.String() {
			t.Errorf("the record is %+v (%v), want it retained for a day", m, err)
		}
	})
}

func TestOldWorkflowWaitsForAMatchingNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			return true, jobs.Sleep(ctx, "week", 7*day)
		})
		gpu := cluster.Config{Node: "gpu", Metadata: map[string]string{"gpu": "yes"}}
		n, matching := c.Node("other", register), c.Join(gpu, register)
		startFlows(t, n, cluster.Any(cluster.Where("gpu=yes")), "x")
		time.Sleep(time.Second) // The job is suspended.

		names := wire.Cluster(n.Cluster())
		js, _ := jetstream.New(n.Conn())
		timer, _, err := read.Get(t.Context(), n.Conn(), names.Stream(wire.Waits), read.Query{LastBySubj: names.Subject(wire.Timer, "*")})
		if err := errors.Join(err, matching.Leave(t.Context())); err != nil {
			t.Fatal(err)
		}
		timer.Header.Set(wire.HeaderSent, strconv.FormatInt(time.Now().Add(-7*day).UnixMilli(), 10))
		wantError(t, timers.FireMessage(t.Context(), js, timer), nil)
		time.Sleep(time.Second) // The timer finds no matching node.
		c.Join(gpu, register)
		c.Advance(time.Hour)
		wantFlow(t, n, "x", jobs.Done, "true")
	})
}
