package cluster_test

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type whoami struct{}

func (whoami) Kind() string   { return "whoami" }
func (whoami) Returns(string) {}

func handleWhoami(n *cluster.Node) {
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[whoami]) (string, error) { return n.ID(), nil })
}

func readyIf(ready *atomic.Bool) func() error {
	return func() error {
		if !ready.Load() {
			return errors.New("loading")
		}
		return nil
	}
}

func TestCallsPreferReadyNodes(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		web := c.Node("web", nil)
		expect := func(want map[string]int) {
			t.Helper()
			got := map[string]int{}
			for range 4 {
				id, _ := cluster.Call(t.Context(), web, cluster.Any(), whoami{})
				got[id]++
			}
			if !maps.Equal(got, want) {
				t.Errorf("the calls went to %v, want %v", got, want)
			}
		}
		var ready atomic.Bool
		c.Join(cluster.Config{Node: "a", Ready: readyIf(&ready)}, handleWhoami)
		expect(map[string]int{"a": 4})
		c.Node("b", handleWhoami)
		expect(map[string]int{"b": 4})
		ready.Store(true)
		time.Sleep(time.Second)
		expect(map[string]int{"a": 2, "b": 2})
	})
}

func TestFlappingReadinessMovesNoTask(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s, keys := newScrapers(t), listTargets(20)
		var ready atomic.Bool
		a := s.join(cluster.Config{Node: "a"}, keys)
		s.join(cluster.Config{Node: "b", Ready: readyIf(&ready)}, keys)
		flap := func(period time.Duration) {
			t.Helper()
			before := s.copyFences()
			for range 6 {
				ready.Store(!ready.Load())
				time.Sleep(period)
			}
			if !maps.Equal(before, s.copyFences()) {
				t.Error("tasks have moved")
			}
		}
		s.expect(a, keys, "a")
		ready.Store(true)
		s.expect(a, keys, "a", "b")
		flap(1500 * time.Millisecond)
		ready.Store(false)
		s.expect(a, keys, "a")
		flap(4 * time.Second)
		ready.Store(true)
		s.expect(a, keys, "a", "b")
	})
}

// A program may finish its setup after Join, and start its probes only then.
func TestReadyMayBlockOrPanicDuringJoin(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var setup sync.WaitGroup
		var cache atomic.Pointer[error]
		setup.Add(1)
		a := c.Join(cluster.Config{Node: "a", Ready: func() error { setup.Wait(); return nil }}, nil)
		b := c.Join(cluster.Config{Node: "b", Ready: func() error { return *cache.Load() }}, nil)
		if !a.Self().Unready || !b.Self().Unready {
			t.Errorf("before the setup: %+v", a.Members())
		}
		setup.Done()
		cache.Store(new(error))
		c.Settle()
		if a.Self().Unready || b.Self().Unready {
			t.Errorf("after the setup: %+v", a.Members())
		}
	})
}

func TestRunAnnouncesTheShutdownFirst(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		web := c.Node("web", nil)
		n, err := cluster.New(web.Conn(), cluster.Config{Cluster: web.Cluster(), Node: "a"})
		if err != nil {
			t.Fatal(err)
		}
		handled := make(chan struct{}, 1)
		cluster.Handle(n, func(context.Context, *cluster.Msg[whoami]) error { handled <- struct{}{}; return nil })
		ctx, stop := context.WithCancelCause(t.Context())
		signal := errors.New("terminated")
		err = n.Run(ctx, func(ctx context.Context) error {
			stop(signal)
			<-ctx.Done()
			if m, _ := n.View().Member("a"); m.State != cluster.Leaving || !errors.Is(context.Cause(ctx), signal) {
				t.Errorf("canceled by %v while the node is %s", context.Cause(ctx), m.State)
			}
			if status := n.Status(); status.Ready || !status.Live {
				t.Errorf("the status is %+v", status)
			}
			if err := web.Send(t.Context(), cluster.Key("k"), whoami{}); err != nil {
				return err
			}
			select {
			case <-handled:
				return ctx.Err()
			case <-time.After(10 * time.Second):
				return errors.New("the dispatchers have stopped before the last request")
			}
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestSharedFailureOfReadinessMovesNoTask(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s, keys := newScrapers(t), listTargets(20)
		var ready [3]atomic.Bool
		var last *cluster.Node
		for i, id := range []string{"a", "b", "c"} {
			ready[i].Store(true)
			last = s.join(cluster.Config{Node: id, Ready: readyIf(&ready[i])}, keys)
		}
		s.expect(last, keys, "a", "b", "c")
		before := s.copyFences()
		for _, outage := range []time.Duration{4 * time.Second, 20 * time.Second} {
			for i := range ready {
				noticed := time.Duration(i) * 1500 * time.Millisecond
				time.AfterFunc(noticed, func() { ready[i].Store(false) })
				time.AfterFunc(noticed+outage, func() { ready[i].Store(true) })
			}
			time.Sleep(outage + 10*time.Second)
			if !maps.Equal(before, s.copyFences()) {
				t.Fatalf("an outage of %v has moved tasks", outage)
			}
		}
	})
}

func TestHangingReadyCountsAsFailed(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var hangs atomic.Bool
		release := make(chan struct{})
		n := clustertest.New(t).Join(cluster.Config{Node: "a", Ready: func() error {
			if hangs.Load() {
				<-release
			}
			return nil
		}}, nil)
		hangs.Store(true)
		time.Sleep(5 * time.Second)
		if status := n.Status(); !n.Self().Unready || status.Ready || !status.Live {
			t.Errorf("the member is unready: %v, and its status is %+v", n.Self().Unready, status)
		}
		close(release)
		time.Sleep(6 * time.Second)
		if n.Self().Unready || !n.Status().Ready {
			t.Error("the node has not recovered")
		}
	})
}

func TestNodeWithItsOwnServerBecomesReady(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		web := clustertest.New(t).Node("web", nil)
		n, err := cluster.New(web.Conn(), cluster.Config{Cluster: web.Cluster(), Node: "a", Endpoint: "a:8080"})
		if err != nil {
			t.Fatal(err)
		}
		err = n.Run(t.Context(), func(ctx context.Context) error {
			if !n.Self().Unready {
				t.Error("the node is offered before its function could listen")
			}
			return n.Wait(ctx, func(cluster.View) bool { return !n.Self().Unready })
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A caller that has chosen a node can take a moment to see it leave.
func TestDrainingNodeFailsNoGatherAndNoCallUnderWay(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, started := clustertest.New(t), make(chan struct{})
		caller := c.Node("a", handleWhoami)
		leaver := c.Node("b", func(n *cluster.Node) {
			handleWhoami(n)
			cluster.Handle(n, func(context.Context, *cluster.Msg[leasedWork]) error {
				close(started)
				time.Sleep(5 * time.Second)
				return nil
			})
		})
		if err := caller.Send(t.Context(), cluster.Any(), leasedWork{}); err != nil {
			t.Fatal(err)
		}
		<-started
		left := make(chan error, 1)
		go func() { left <- leaver.Leave(t.Context()) }()
		<-leaver.Leaving()
		time.Sleep(100 * time.Millisecond)
		if _, err := cluster.Call(t.Context(), caller, cluster.To("b"), whoami{}); err != nil {
			t.Error(err)
		}
		for ; len(left) == 0; time.Sleep(500 * time.Millisecond) {
			for _, err := range cluster.Gather(t.Context(), caller, cluster.All(), whoami{}) {
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := <-left; err != nil {
			t.Error(err)
		}
	})
}

// A new dispatcher needs a report from every worker, including one that is finishing a long handler before it leaves.
func TestKeysMoveBesideDrainingNode(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		const keys = 32
		c, started := clustertest.New(t), make(chan struct{})
		var handled atomic.Int32
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[leasedWork]) error {
				if m.Key == "" {
					close(started)
					time.Sleep(20 * time.Second)
				}
				handled.Add(1)
				return nil
			})
		}
		sender, leaver := c.Node("a", register), c.Node("b", register)
		if err := sender.Send(t.Context(), cluster.To("b"), leasedWork{}); err != nil {
			t.Fatal(err)
		}
		<-started
		left := make(chan error, 1)
		go func() { left <- leaver.Leave(t.Context()) }()
		time.Sleep(5 * time.Second)
		c.Node("c", register)
		time.Sleep(time.Second)
		for key := range keys {
			if err := sender.Send(t.Context(), cluster.Key(strconv.Itoa(key)), leasedWork{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		if got := handled.Load(); got != keys {
			t.Errorf("%d of %d keyed messages were handled", got, keys)
		}
		if err := <-left; err != nil {
			t.Error(err)
		}
	})
}

// The link leaves enough time to confirm the acks, but not to delete the consumers.
func TestSlowCleanupDoesNotFailLeave(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[leasedWork]) error { return nil })
		}
		c.Node("stays", register)
		anonymous := c.Join(cluster.Config{}, register)
		c.SetLatency(400 * time.Millisecond)
		defer c.SetLatency(0)
		if err := anonymous.Leave(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestLeavingNodeTellsEachNodeOnce(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) {
			for _, kind := range []string{"a", "b", "c"} {
				n.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
			}
		}
		stays, leaves := c.Node("stays", register), c.Node("leaves", register)
		var told atomic.Int32
		touches, err := stays.Conn().Subscribe(wire.Cluster(stays.Cluster()).Subject(wire.Touch, ">"), func(*nats.Msg) { told.Add(1) })
		if err := errors.Join(err, stays.Conn().Flush(), leaves.Leave(t.Context())); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if err := touches.Unsubscribe(); err != nil || told.Load() != 1 {
			t.Errorf("the node has sent %d messages to every other one: %v", told.Load(), err)
		}
	})
}
