package integration_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// leads is no kind of message: a node process that has it competes for the name "test".
const leads = "leads"

// sayThatItLeads leads until its ctx ends, and says the fence at the begin and at the end.
func sayThatItLeads(n *cluster.Node, say func(said)) {
	cluster.Lead(n, "test", func(ctx context.Context, t cluster.Term) error {
		fence := strconv.FormatUint(t.Fence(), 10)
		say(said{Event: "begun", Kind: leads, Text: fence})
		<-ctx.Done()
		say(said{Event: "done", Kind: leads, Text: fence})
		return ctx.Err()
	})
}

// acts is no kind of message: a node process that has it leads under many names, and acts all the time.
const acts = "acts"

// act is what a leader does. A store gets it and checks the fence.
type act struct {
	Name  int
	Fence uint64
}

func (act) Kind() string { return "test.act" }

func leadMany(n *cluster.Node, _ func(said)) {
	for name := range 50 {
		cluster.Lead(n, fmt.Sprint("name-", name), func(ctx context.Context, t cluster.Term) error {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for range tick.C {
				if !t.Held() {
					return nil
				}
				if err := n.Send(ctx, cluster.To("store"), act{name, t.Fence()}, cluster.AtMostOnce()); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// A function that fails runs again, here if there is no other node. One that panics or ends its goroutine has failed.
func TestLeaderThatFailsLeadsAgain(t *testing.T) {
	w := newWorld(t)
	ran := make(chan cluster.Term, 10)
	w.join(t, "n", func(n *cluster.Node) {
		cluster.Lead(n, "test", func(ctx context.Context, term cluster.Term) error {
			ran <- term
			switch len(ran) {
			case 1:
				return errors.New("it fails")
			case 2:
				panic("it panics")
			case 3:
				runtime.Goexit()
			}
			<-ctx.Done()
			return nil
		})
	})
	natstest.Eventually(t, "it runs four times", func() bool { return len(ran) == 4 })
	if first, second, third, last := <-ran, <-ran, <-ran, <-ran; first.Held() || second.Held() || third.Held() || !last.Held() || first.Fence() >= second.Fence() {
		t.Error("an earlier term lasts, or its fence is not lower")
	}
}

// A node that has not joined can have no lock, and a ctx that ends ends the wait.
func TestLockErrors(t *testing.T) {
	w := newWorld(t)
	none := func(context.Context, cluster.Term) error { t.Error("it runs"); return nil }
	n := w.node(t, "n", nil)
	if err := n.Lock(bounded(t), "test", none); !errors.Is(err, cluster.ErrNotJoined) {
		t.Error(err)
	}
	if err := w.observe(t).Lock(bounded(t), "test", none); !errors.Is(err, cluster.ErrNotJoined) {
		t.Error(err)
	}
	joined(t, n)
	err := n.Lock(bounded(t), "test", func(ctx context.Context, _ cluster.Term) error {
		ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		return n.Lock(ctx, "test", none)
	})
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if err := n.Lock(bounded(t), "", none); err == nil {
		t.Error("it accepts an empty name")
	}
}

// A limit for the wait does not limit the work, and its end is no other error.
func TestWaitForALockIsLimited(t *testing.T) {
	w := newWorld(t)
	a, b := w.join(t, "a", nil), w.join(t, "b", nil)
	free := func(n *cluster.Node, wait time.Duration) error {
		return n.Lock(bounded(t), "test", func(context.Context, cluster.Term) error { return nil }, cluster.WaitAtMost(wait))
	}
	err := a.Lock(bounded(t), "test", func(ctx context.Context, term cluster.Term) error {
		for _, n := range []*cluster.Node{a, b} {
			for _, wait := range []time.Duration{-time.Second, 0, 50 * time.Millisecond} {
				begin := time.Now()
				if err := free(n, wait); !errors.Is(err, cluster.ErrLocked) || time.Since(begin) < wait {
					t.Errorf("%s waits for %v: %v after %v", n.ID(), wait, err, time.Since(begin))
				}
			}
		}
		if ctx.Err() != nil || !term.Held() {
			t.Error("the work ended with the wait")
		}
		return nil
	}, cluster.WaitAtMost(0))
	if err != nil {
		t.Error(err)
	}
	for _, n := range []*cluster.Node{b, a, b} {
		if err := free(n, 0); err != nil {
			t.Errorf("the lock is free: %v", err)
		}
	}

	// One waits, and gets it in time.
	got := make(chan error)
	err = a.Lock(bounded(t), "test", func(context.Context, cluster.Term) error {
		go func() { got <- free(b, limit) }()
		time.Sleep(50 * time.Millisecond) // the work
		return nil
	})
	if err := errors.Join(err, receive(t, got, "the second one")); err != nil {
		t.Error(err)
	}
}

// All nodes try at the same moment. One gets the lock, and the others know that it has.
func TestOneOfManyGetsALock(t *testing.T) {
	w := newWorld(t)
	var nodes []*cluster.Node
	for i := range 5 {
		nodes = append(nodes, w.join(t, fmt.Sprint("n", i), nil))
	}
	for range 20 {
		results, tried := make(chan error, len(nodes)), make(chan struct{})
		for _, n := range nodes {
			go func() {
				results <- n.Lock(bounded(t), "test", func(context.Context, cluster.Term) error {
					<-tried
					return nil
				}, cluster.WaitAtMost(0))
			}()
		}
		for range len(nodes) - 1 {
			if err := receive(t, results, "a node that is refused"); !errors.Is(err, cluster.ErrLocked) {
				t.Error(err)
			}
		}
		close(tried)
		if err := receive(t, results, "the node that has it"); err != nil {
			t.Error(err)
		}
	}
}

// Who does not get a lock learns which nodes have it.
func TestLockSaysWhoHasIt(t *testing.T) {
	w := newWorld(t)
	a, b := w.join(t, "a", nil), w.join(t, "b", nil)
	nothing := func(context.Context, cluster.Term) error { return nil }
	err := a.Lock(bounded(t), "test", func(ctx context.Context, _ cluster.Term) error {
		if err := b.Lock(ctx, "test", nothing, cluster.WaitAtMost(0)); !errors.Is(err, cluster.ErrLocked) || !strings.HasSuffix(err.Error(), ": a") {
			t.Error(err)
		}
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := b.Lock(soon, "test", nothing); !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), "held by a") {
			t.Error(err)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// A handler that still runs while its node leaves can take a lock. After that, nobody can.
func TestLockWhileTheNodeLeaves(t *testing.T) {
	w := newWorld(t)
	began, release, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[placed]) error {
			close(began)
			<-release
			result <- n.Lock(ctx, "test", func(context.Context, cluster.Term) error { return nil })
			return nil
		})
	})
	if err := n.Send(bounded(t), cluster.Any(), placed{}); err != nil {
		t.Fatal(err)
	}
	<-began
	left := make(chan error, 1)
	go func() { left <- n.Leave(bounded(t)) }()
	natstest.Eventually(t, "it leaves", func() bool { return errors.Is(n.Check(t.Context()), cluster.ErrLeaving) })
	close(release)
	if err := errors.Join(<-result, <-left); err != nil {
		t.Error(err)
	}
	if err := n.Lock(bounded(t), "test", nil); !errors.Is(err, cluster.ErrClosed) {
		t.Error(err)
	}
}

// An operator deletes the record of a name. The one who leads has stopped before another one begins.
func TestOperatorMovesALeader(t *testing.T) {
	w := newWorld(t)
	var running atomic.Int32
	began := make(chan string, 10)
	for i := range 3 {
		w.join(t, fmt.Sprint("n", i), func(n *cluster.Node) {
			cluster.Lead(n, "test", func(ctx context.Context, _ cluster.Term) error {
				if running.Add(1) > 1 {
					t.Error("two lead")
				}
				began <- n.ID()
				<-ctx.Done()
				time.Sleep(10 * time.Millisecond) // the work
				running.Add(-1)
				return nil
			})
		})
	}
	kv, err := w.jetstream(t).KeyValue(bounded(t), "catga-locks_"+w.cluster)
	if err != nil {
		t.Fatal(err)
	}
	for last := ""; len(last) < 12; {
		now := receive(t, began, "a leader")
		if len(last) > 0 && last[len(last)-2:] == now {
			t.Errorf("%s leads again", now)
		}
		last += now
		if err := kv.Delete(bounded(t), "test.0"); err != nil {
			t.Fatal(err)
		}
	}
}
