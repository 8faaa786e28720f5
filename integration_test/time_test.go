package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestRetriesPauseLongerEachTime(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error { return errors.New("no luck") })
		})
		if err := n.Send(t.Context(), cluster.Any(), note{}); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		for retries := range 10 {
			pause := min(time.Second<<retries, time.Minute)
			c.Advance(pause / 2)
			early := len(clustertest.Failed[note](c))
			c.Advance(pause / 2)
			if late := len(clustertest.Failed[note](c)); early != retries+1 || late != retries+2 {
				t.Errorf("%d runs in the middle of a pause of %v, and %d after it: want %d and %d", early, pause, late, retries+1, retries+2)
			}
		}
		c.Advance(10 * time.Minute)
		if runs := clustertest.Failed[note](c); len(runs) != 11 || len(c.DeadLetters()) != 1 {
			t.Errorf("%d runs and %d dead letters", len(runs), len(c.DeadLetters()))
		}
	})
}

// If OnDeadLetter fails, the message is no dead letter yet.
func TestOnDeadLetterFails(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var calls []string
		n := c.Node("n", func(n *cluster.Node) {
			tell := func(name string, fails int) cluster.HandleOption {
				return cluster.OnDeadLetter(func(_ context.Context, m *cluster.Msg[cluster.Raw], reason error) error {
					calls = append(calls, fmt.Sprintf("%s: %s: %v", name, m.Body.Data, reason))
					if fails--; fails == 1 {
						panic("a mistake")
					} else if fails == 0 {
						return errors.New("no database")
					}
					return nil
				})
			}
			cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error { return cluster.Permanent(errors.New("no luck")) }, tell("a", 0), tell("b", 2))
		})
		if err := n.Send(t.Context(), cluster.Any(), note{"x"}); err != nil {
			t.Fatal(err)
		}
		c.Advance(45 * time.Second)
		early := len(c.DeadLetters())
		c.Advance(45 * time.Second)
		a, b := `a: {"Text":"x"}: no luck`, `b: {"Text":"x"}: no luck`
		if late := len(c.DeadLetters()); early != 0 || late != 1 || !slices.Equal(calls, []string{a, b, a, b, a, b}) {
			t.Errorf("%d dead letters after 45 s, then %d; calls %q", early, late, calls)
		}
	})
}

// A handler that needs a database fails until that is back, here after 20 minutes.
func TestRetriesForever(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		back := false
		n := c.Node("n", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error {
				if !back {
					return errors.New("no database")
				}
				return nil
			}, cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever}))
		})
		if err := n.Send(t.Context(), cluster.Any(), note{}); err != nil {
			t.Fatal(err)
		}
		c.Advance(20 * time.Minute)
		back = true
		c.Advance(time.Minute)
		if all := clustertest.Handled[note](c); len(all) != 1 || all[0].Attempt < 20 || all[0].Last || len(c.DeadLetters()) > 0 {
			t.Errorf("handled: %v; dead letters: %v", all, c.DeadLetters())
		}
	})
}

func TestHandlerMayTakeLong(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		runs := make(chan string, 10)
		long := func(n *cluster.Node) {
			cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
				runs <- n.ID()
				time.Sleep(10 * time.Minute) // the work
				return ctx.Err()
			}, cluster.TimeLimit(-1))
		}
		n := join(cluster.Config{Node: "a"}, long)
		join(cluster.Config{Node: "b"}, long)
		if err := errors.Join(n.Send(t.Context(), cluster.Any(), note{}), n.Send(t.Context(), cluster.To("b"), note{})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Minute)
		if len(runs) != 2 {
			t.Errorf("%d runs of 2 messages", len(runs))
		}
		noDeadLetters(t, n)
	})
}

func TestCallEndsAfter30Seconds(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		n := join(cluster.Config{Node: "n"}, func(n *cluster.Node) { handlers["test.hang"](n, func(said) {}) })
		begin := time.Now()
		_, err := cluster.Call(context.Background(), n, cluster.Any(), hang{})
		if took := time.Since(begin); !errors.Is(err, cluster.ErrUnknown) || took < 29*time.Second || took > 31*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestPausedMessagesWaitForMinutes(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		got := make(chan received, 100)
		n := join(cluster.Config{Node: "n"}, notes(got))
		if err := n.Pause("test.note"); err != nil {
			t.Fatal(err)
		}
		const each = 5
		for range each {
			for _, to := range []cluster.Target{cluster.Any(), cluster.To("n"), cluster.All()} {
				if err := n.Send(t.Context(), to, note{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(10 * time.Minute)
		if len(got) > 0 {
			t.Error("a paused kind has run")
		}
		if err := n.Resume("test.note"); err != nil {
			t.Fatal(err)
		}
		for range 3 * each {
			if m := <-got; m.Attempt != 1 {
				t.Errorf("attempt %d", m.Attempt)
			}
		}
		synctest.Wait()
		if len(got) > 0 {
			t.Error("a message has run twice")
		}
	})
}

// TestNodesAreForgotten: with a node its mailbox goes.
func TestNodesAreForgotten(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		got := make(chan received, 10)
		watcher := join(cluster.Config{Node: "watcher"}, notes(got)) // a node without handlers cleans up nothing
		hangs := func(n *cluster.Node) { handlers["test.slow"](n, func(said) {}) }
		named := join(cluster.Config{Node: "named", Forget: 10 * time.Minute}, hangs)
		nameless := join(cluster.Config{}, notes(got))
		sees(t, watcher, "all", online("named", nameless.ID()))
		if err := watcher.Send(t.Context(), cluster.To("named"), slow{MS: 1_000_000}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := errors.Join(named.Close(), nameless.Close()); err != nil {
			t.Fatal(err)
		}
		known := func(id string) bool { _, ok := watcher.View().Member(id); return ok }
		time.Sleep(5 * time.Second)
		if !known("named") || !known(nameless.ID()) {
			t.Error("forgotten at once")
		}
		time.Sleep(5 * time.Minute)
		if !known("named") || known(nameless.ID()) {
			t.Errorf("after 5 minutes the named one is known: %v, the other one: %v", known("named"), known(nameless.ID()))
		}
		noDeadLetters(t, watcher)
		time.Sleep(10 * time.Minute)
		if known("named") {
			t.Error("known after 15 minutes")
		}
		deadLetters(t, watcher, "test.slow", 1)
	})
}
