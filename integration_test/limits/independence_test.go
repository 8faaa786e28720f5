//go:build long

package limits_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// silenceOtherStreams loses the API requests of a link to all streams but the given ones, as during their elections.
func silenceOtherStreams(server *testbed.Server, link *testbed.Link, needed []wire.Stream, onLoss func(subject string)) {
	trap := testbed.Trap{Link: link, Effect: testbed.LoseRequest, Match: func(p testbed.Publish) bool {
		return slices.ContainsFunc(strings.Split(p.Subject, "."), func(token string) bool {
			_, layout, ok := wire.ParseStream(token)
			return ok && !slices.Contains(needed, layout.Stream)
		})
	}}
	trap.OnStrike = func(_ *testbed.Link, p testbed.Publish) {
		onLoss(p.Subject)
		server.SetTrap(trap)
	}
	server.SetTrap(trap)
}

func TestOperationsWaitOnlyForTheirStreams(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, ctx := &lab{T: t}, t.Context()
		server, err := testbed.Start(ctx, testbed.Config{})
		l.must(err)
		t.Cleanup(server.Close)
		link := server.NewLink("sender")
		worker, err := cluster.New(server.Conn(), cluster.Config{Cluster: "shop", Node: "worker"})
		l.must(err)
		defer worker.Close()
		cluster.Handle(worker, func(context.Context, *cluster.Msg[task]) error { return nil })
		cluster.Subscribe(worker, "billing", func(context.Context, *cluster.Msg[paid]) error { return nil })
		jobs.Handle(worker, func(ctx context.Context, _ *cluster.Msg[nap]) (bool, error) {
			return jobs.AwaitSignal[bool](ctx, "wake", time.Hour)
		})
		n, err := cluster.New(natstest.Dial(t, "", nats.InProcessServer(link)), cluster.Config{Cluster: "shop"})
		l.must(err)
		defer n.Close()
		l.must(errors.Join(worker.Join(ctx), n.Join(ctx), jobs.Start(ctx, worker, "first", cluster.Any(), nap{})))
		accounts, err := state.Open[int](ctx, n, "accounts")
		l.must(err)

		check := func(name string, operation func() error, needed ...wire.Stream) {
			time.Sleep(15 * time.Second) // Measurements and other cached answers expire.
			silenceOtherStreams(server, link, needed, func(subject string) { t.Logf("%s: lost %s", name, subject) })
			defer server.ClearTraps()
			begin := time.Now()
			if err := operation(); err != nil || time.Since(begin) > 100*time.Millisecond {
				t.Errorf("%s has returned %v after %v", name, err, time.Since(begin))
			}
		}
		send := func(to cluster.Target, opts ...cluster.SendOption) func() error {
			return func() error { return n.Send(ctx, to, task{}, opts...) }
		}
		check("send to a work queue", send(cluster.Any()), wire.Work)
		check("send to a node", send(cluster.To("worker")), wire.Mail)
		check("send to a key", send(cluster.Key("k")), wire.Keys)
		check("send to a topic", send(cluster.Topic("room")), wire.Topics)
		check("broadcast", send(cluster.All()), wire.Fanout)
		check("send with a delay", send(cluster.Any(), cluster.After(time.Hour)), wire.Later)
		check("publish", func() error { return n.Publish(ctx, paid{}) }, wire.Events)
		check("schedule", func() error { return n.Schedule(ctx, "daily", "@every 24h", task{}) }, wire.Later)
		check("update a value", func() error {
			_, err := accounts.Update(ctx, "ann", func(*int) error { return nil })
			return err
		})
		check("start jobs", func() error {
			return errors.Join(jobs.Start(ctx, n, "a", cluster.Any(), nap{}), jobs.Start(ctx, n, "b", cluster.Any(), nap{}))
		}, wire.Jobs, wire.Work)
		check("start a keyed job", func() error { return jobs.Start(ctx, n, "c", cluster.Key("k"), nap{}) }, wire.Jobs, wire.Keys)
		check("signal", func() error { return jobs.Signal(ctx, n, "a", "wake", true) }, wire.Jobs, wire.Waits)
		check("cancel", func() error { return jobs.Cancel(ctx, n, "b") }, wire.Jobs, wire.Waits)
		check("await a result", func() error {
			_, err := jobs.Result[bool](ctx, n, "a")
			return err
		}, wire.Jobs)
		l.must(errors.Join(worker.PauseKind(ctx, "nap"), jobs.Start(ctx, worker, "queued", cluster.Any(), nap{})))
		check("get a waiting job", func() error {
			_, err := jobs.Get(ctx, n, "queued")
			return err
		}, wire.Jobs, wire.Later) // Job.Reason depends on the pauses.
	})
}
