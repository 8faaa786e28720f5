package cluster_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

func TestPauseKindSurvivesRestartsAndCoversEveryPath(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		first := l.startWorker("a")
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		since := time.Now()
		l.send(cluster.Any(), "work")
		l.send(cluster.Key("k"), "keyed")
		l.send(cluster.To("a"), "mail")
		l.send(cluster.All(), "broadcast")
		l.send(cluster.Any(), "delayed", cluster.After(time.Millisecond))
		l.expectDone("")

		noError(l.T, first.Leave(ctx))
		l.startWorker("a")
		l.startWorker("b")
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		l.expectDone("")
		o, err := l.operator.Overview(ctx)
		noError(l.T, err)
		if p := o.PausedKinds; len(p) != 1 || p[0].Kind != "chore" || p[0].Since.Sub(since).Abs() > 100*time.Millisecond ||
			p[0].Unconfirmed != nil {
			l.Errorf("got %+v, want a pause since %v", p, since)
		}
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		time.Sleep(3 * time.Second) // The messages that the first node returned are released.
		l.expectDone("work keyed mail broadcast delayed")
	})
}

// A message that bounces between paused nodes would escape a purge.
func TestPausedNodesReceiveNoWork(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		l.startWorker("a")
		l.startWorker("b")
		l.settle()
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		l.send(cluster.Any(), "work")
		l.settle()
		js, err := jetstream.New(l.operator.Conn())
		noError(l.T, err)
		consumer, err := js.Consumer(ctx, "catga_"+l.operator.Cluster()+"_WORK", "w:chore")
		noError(l.T, err)
		if deliveries := consumer.CachedInfo().Delivered.Consumer; deliveries != 0 {
			l.Errorf("the message was delivered %d times during the pause", deliveries)
		}
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		l.expectDone("work")
	})
}

func TestPausedKeysAndLanesWriteNothing(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		noError(l.T, l.operator.PauseKind(l.Context(), "chore"))
		w := l.startWorker("w", cluster.PerLane(nil))
		idle := func() uint64 {
			l.settle()
			before := w.Conn().Stats().OutMsgs
			time.Sleep(30 * time.Second) // This covers the node's periodic requests.
			return w.Conn().Stats().OutMsgs - before
		}
		empty := idle()
		l.send(cluster.Key("k"), "keyed")
		l.send(cluster.Lane("a"), "laned")
		if paused := idle(); paused > empty+150 {
			l.Errorf("the node sent %d messages with a paused backlog, and %d without", paused, empty)
		}
	})
}

func TestPauseKindCoversSubscriptions(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		noError(l.T, l.operator.PauseKind(ctx, "audit.on.chore"))
		startNode(l.T, l.server.Dial(l.T), cluster.Config{}, func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", l.handle)
			cluster.Subscribe(n, "audit", l.handle)
		})
		l.settle()
		l.send(cluster.Subscribers(), "event")
		l.expectDone("")
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		l.expectDone("event")
		noError(l.T, l.operator.ResumeKind(ctx, "audit.on.chore"))
		l.expectDone("event event")
	})
}

func TestClusterPauseAndNodePauseAreIndependent(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		w := l.startWorker("w")
		noError(l.T, l.operator.PauseKind(ctx, "chore"))
		if slices.ContainsFunc(w.Stats(), func(s cluster.KindStats) bool { return s.Paused }) {
			l.Error("the node reports a pause of its own")
		}
		l.send(cluster.Any(), "durable")
		noError(l.T, l.operator.Send(ctx, cluster.Any(), chore{"cast"}, cluster.AtMostOnce()))
		l.expectDone("cast")
		noError(l.T, w.Pause("chore"))
		noError(l.T, w.Resume("chore"))
		l.expectDone("cast")
		noError(l.T, w.Pause("chore"))
		noError(l.T, l.operator.ResumeKind(ctx, "chore"))
		l.expectDone("cast")
		noError(l.T, w.Resume("chore"))
		l.expectDone("cast durable")
	})
}

func TestPauseKindReportsNodesThatDoNotConfirm(t *testing.T) {
	t.Run("handler", func(t *testing.T) { testUnconfirmedPause(t, "chore") })
	t.Run("subscriber", func(t *testing.T) { testUnconfirmedPause(t, "billing.on.chore") })
}

func testUnconfirmedPause(t *testing.T, muteKind string) {
	t.Helper()
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		l.startWorker("w")
		mute, err := kvregistry.New(l.server.Dial(l.T), kvregistry.Config{Cluster: "shop", Node: "mute", Kinds: []string{muteKind}})
		noError(l.T, err)
		noError(l.T, mute.Join(ctx))
		defer mute.Close()
		l.settle()
		if err := l.operator.PauseKind(ctx, "chore"); !errors.Is(err, cluster.ErrUnconfirmed) || !strings.HasSuffix(err.Error(), ": mute") {
			l.Errorf("got %v, want ErrUnconfirmed for mute", err)
		}
		if p, err := l.operator.PausedKinds(ctx); err != nil || !slices.Equal(p[0].Unconfirmed, []string{"mute"}) {
			l.Errorf("got %+v, %v", p, err)
		}
	})
}

// The caller's view lags behind a node that has just joined. Without the feed of the members, it does so for seconds.
func TestPauseKindReportsAMemberThatItsViewLacks(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		ctx := l.Context()
		l.startWorker("early")
		js, err := jetstream.New(l.operator.Conn())
		noError(l.T, err)

		names := wire.Cluster(l.operator.Cluster())
		members, err := js.Stream(ctx, names.Stream(wire.Members))
		noError(l.T, err)
		config := members.CachedInfo().Config
		config.RePublish = nil
		_, err = js.UpdateStream(ctx, config)
		noError(l.T, err)

		early, err := members.GetLastMsgForSubject(ctx, names.KeySubject(wire.Members, wire.MemberKey("early")))
		noError(l.T, err)
		record := strings.ReplaceAll(string(early.Data), "early", "late")
		_, err = js.Publish(ctx, names.KeySubject(wire.Members, wire.MemberKey("late")), []byte(record))
		noError(l.T, err)

		err = l.operator.PauseKind(ctx, "chore")
		if !errors.Is(err, cluster.ErrUnconfirmed) || !strings.HasSuffix(err.Error(), ": late") {
			l.Errorf("got %v, want ErrUnconfirmed for late", err)
		}
	})
}

// A node misses the notice of a pause if its server has no routes at that moment.
func TestPauseAppliesWithoutItsNotice(t *testing.T) {
	withQueueLab(t, func(l *queueLab) {
		l.startWorker("a")
		js, err := jetstream.New(l.operator.Conn())
		noError(l.T, err)
		_, err = js.Publish(l.Context(), wire.Cluster(l.operator.Cluster()).PauseSubject("chore"), nil)
		noError(l.T, err)
		time.Sleep(65 * time.Second) // The node polls every minute.
		l.send(cluster.Any(), "work")
		l.expectDone("")
		noError(l.T, l.operator.ResumeKind(l.Context(), "chore"))
		l.expectDone("work")
	})
}

func TestPauseOnWaitsForASuspectedNodeThatReconnects(t *testing.T) {
	runFleet(t, func(f *fleet) {
		worker := f.newPod("worker", nats.ReconnectWait(3*time.Second))
		f.must(worker.Join(f.Context()))
		f.pass(time.Second)

		worker.link.Cut()
		f.must(f.keeper.Wait(f.Context(), func(v cluster.View) bool {
			m, _ := v.Member("worker")
			return m.IsSuspected
		}))
		worker.link.Heal()

		f.must(f.keeper.PauseOn(f.Context(), "memo", "worker"))
		if !worker.Stats()[0].Paused {
			f.Error("PauseOn has succeeded, but the worker is not paused")
		}
	})
}

func TestPauseOnGivesUpOnAHungNodeBeforeItsLeaseEnds(t *testing.T) {
	runFleet(t, func(f *fleet) {
		worker := f.join("worker")
		f.pass(time.Second)
		worker.link.Silence()

		err := f.keeper.PauseOn(f.Context(), "memo", "worker")
		if !errors.Is(err, cluster.ErrUnknown) {
			f.Errorf("PauseOn() = %v, want an unknown outcome", err)
		}
		if m, _ := f.keeper.View().Member("worker"); m.State != cluster.Online {
			f.Errorf("PauseOn has waited until the worker was %v", m.State)
		}
	})
}
