package cluster_test

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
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
