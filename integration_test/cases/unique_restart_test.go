package cases_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func countInStream(t *testing.T, n *cluster.Node, stream string) int64 {
	t.Helper()
	streams, err := n.Streams().List(t.Context())
	check(t, err)
	for _, s := range streams {
		if s.Name == stream {
			return s.Messages
		}
	}
	t.Fatalf("there is no stream %s", stream)
	return 0
}

func TestUniqueSurvivesARestartOfNATS(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	tests := map[string]struct {
		to      cluster.Target
		options []cluster.HandleOption
	}{
		"work queue": {to: cluster.Any()},
		"key":        {to: cluster.Key("ann")},
		"lane":       {to: cluster.Lane("ann"), options: []cluster.HandleOption{cluster.RateLimit(100, time.Second)}},
		"mailbox":    {to: cluster.To("worker")},
		"broadcast":  {to: cluster.All()},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := clustertest.NewOnDisk(t)
			var runs atomic.Int64
			serve := func() {
				n := c.Node("worker", func(n *cluster.Node) {
					cluster.Handle(n, func(context.Context, *cluster.Msg[placed]) error {
						runs.Add(1)
						return nil
					}, tt.options...)
				})
				check(t, n.Send(t.Context(), tt.to, placed{}, cluster.Unique("order 17")))
				c.Settle()
				time.Sleep(2500 * time.Millisecond) // A purge follows a message within about a second.
				check(t, n.Leave(t.Context()))
			}

			serve()
			serve() // A node that starts purges too.
			c.RestartServer()
			serve()
			if got := runs.Load(); got != 1 {
				t.Errorf("the handler ran %d times, want 1", got)
			}
		})
	}
}

func TestHandledMessagesStayOnlyForTheirIDs(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) {
			cluster.Handle(n, accept[placed])
			cluster.Handle(n, accept[paid])
		}
		first, second := c.Node("a", register), c.Node("b", register)

		check(t, first.Send(t.Context(), cluster.Any(), paid{}))
		check(t, first.Send(t.Context(), cluster.Any(), placed{}, cluster.Unique("order 17")))
		for range 10 { // Both nodes purge this queue, but only one has seen the ID.
			check(t, first.Send(t.Context(), cluster.Any(), placed{}))
		}
		time.Sleep(10 * time.Second) // The time is fake.
		check(t, first.Leave(t.Context()))
		if got := countInStream(t, second, "work"); got != 11 {
			t.Errorf("work has %d messages within the window, want the 11 of the kind with an ID", got)
		}

		time.Sleep(4 * time.Minute) // The window ends, and a scan follows.
		if got := countInStream(t, second, "work"); got != 0 {
			t.Errorf("work has %d messages after the window, want 0", got)
		}
	})
}

func TestHandledMessagesGiveWayToNewOnes(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		small := cluster.StreamLimits{MaxBytes: 1 << 20}
		limits := map[string]cluster.StreamLimits{"work": small, "keys": small, "mail": {MaxPerSubject: 100}}
		n := c.Join(cluster.Config{Node: "a", Streams: limits}, func(n *cluster.Node) { cluster.Handle(n, accept[placed]) })

		for i := range 200 {
			for _, to := range []cluster.Target{cluster.Any(), cluster.Key("ann"), cluster.To("a")} {
				check(t, n.Send(t.Context(), to, placed{Pad: padding}, cluster.ID(fmt.Sprint(i))))
			}
			time.Sleep(100 * time.Millisecond) // Twice the size of each stream passes within the window.
		}
	})
}

// After a crash, only the checkpoint says that the spared messages are finished.
func TestSparedKeyedMessagesAreNotRepeatedAfterACrash(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) { cluster.Handle(n, accept[placed]) }
		n := c.Node("a", register)
		for i := range 100 {
			check(t, n.Send(t.Context(), cluster.Key(fmt.Sprint(i%20)), placed{N: i}, cluster.ID(fmt.Sprint(i))))
		}
		time.Sleep(3 * time.Second) // The checkpoints are stored.
		c.Kill("a")

		n = c.Node("b", register)
		time.Sleep(20 * time.Second) // The successor takes over.
		if handled, stored := len(clustertest.Handled[placed](c)), countInStream(t, n, "keys"); handled != 100 || stored < 100 {
			t.Errorf("handled %d messages, of which at most %d are stored; want 100 of each", handled, stored)
		}
	})
}

func TestSparedMailIsNotRepeatedAfterItsConsumerHasExpired(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) { cluster.Handle(n, accept[placed]) }
		n := c.Node("a", register)
		js, err := jetstream.New(c.Node("observer", nil).Conn())
		check(t, err)
		check(t, n.Send(t.Context(), cluster.To("a"), placed{N: 1}, cluster.Unique("order 17")))
		c.Settle()
		check(t, n.Leave(t.Context()))
		check(t, js.DeleteConsumer(t.Context(), "catga_test_MAIL", "n:a"))

		check(t, c.Node("a", register).Send(t.Context(), cluster.To("a"), placed{N: 2}))
		c.Settle()
		if got := len(clustertest.Handled[placed](c)); got != 2 {
			t.Errorf("the handler ran %d times, want 2", got)
		}
	})
}

// The consumer of an anonymous node expires after ten minutes, unless another node is running and removes it first.
func TestSparedMailOfAnAnonymousNodeIsNotRepeatedAfterACrash(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) { cluster.Handle(n, accept[placed]) }
		anonymous := cluster.Config{Metadata: map[string]string{"zone": "east"}}
		n := c.Join(anonymous, register)
		for i := range 10 {
			check(t, n.Send(t.Context(), cluster.Any(cluster.Where("zone=east")), placed{N: i}, cluster.Unique(fmt.Sprint(i))))
		}
		time.Sleep(3 * time.Second) // A purge follows a message within about a second.
		c.Kill(n.ID())
		time.Sleep(11 * time.Minute) // The time is fake.

		c.Join(anonymous, register)
		time.Sleep(2 * time.Minute) // The successor looks for the mail of nodes that are gone.
		if runs, letters := len(clustertest.Handled[placed](c)), c.DeadLetters(); runs != 10 || len(letters) > 0 {
			t.Errorf("got %d runs and %d dead letters, want 10 and none", runs, len(letters))
		}
	})
}

func TestSettleIgnoresSparedMessages(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		register := func(n *cluster.Node) { cluster.Handle(n, accept[placed]) }
		zone := map[string]string{"zone": "east"}
		first := c.Join(cluster.Config{Node: "a", Metadata: zone}, register)
		check(t, first.Send(t.Context(), cluster.Any(cluster.Where("zone=east")), placed{}, cluster.Unique("selected")))
		check(t, first.Send(t.Context(), cluster.Key("ann"), placed{}, cluster.Unique("keyed")))
		c.Settle()

		second := c.Join(cluster.Config{Node: "b", Metadata: zone}, register)
		check(t, first.Leave(t.Context()))
		check(t, second.Pause("order.placed"))
		check(t, second.Send(t.Context(), cluster.Key("ann"), placed{}))
		time.Sleep(time.Second) // DropAll finds the message once the new dispatcher has read it.
		_, err := second.Queued().DropAll(t.Context(), cluster.QueuedFilter{Key: "ann"})
		check(t, err)
		check(t, second.Resume("order.placed"))

		began := time.Now()
		c.Settle()
		if took, runs := time.Since(began), len(clustertest.Handled[placed](c)); took > 10*time.Second || runs != 2 {
			t.Errorf("Settle took %v after %d runs, want a few seconds and 2", took, runs)
		}
	})
}
