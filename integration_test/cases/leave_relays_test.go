package cases_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type relayedNote struct{}

func (relayedNote) Kind() string { return "note" }

// interruptRelay runs a test for stops at several instants of a copy and its confirmation, which take 20 ms each.
func interruptRelay(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, offset time.Duration)) {
	t.Helper()
	for offset := 5 * time.Millisecond; offset < 60*time.Millisecond; offset += 10 * time.Millisecond {
		t.Run(offset.String(), func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) { test(t, clustertest.New(t), offset) })
		})
	}
}

func mustRelay(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// countStored returns how many messages a stream has on the subjects that match filter.
func countStored(t *testing.T, n *cluster.Node, name wire.Stream, filter string) (count uint64) {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	mustRelay(t, err)
	stream, err := js.Stream(t.Context(), wire.Cluster(n.Cluster()).Stream(name))
	mustRelay(t, err)
	info, err := stream.Info(t.Context(), jetstream.WithSubjectFilter(filter))
	mustRelay(t, err)

	for _, messages := range info.State.Subjects {
		count += messages
	}
	return count
}

// joinPaused returns a node that takes no note, so that all copies stay in the streams.
func joinPaused(t *testing.T, c *clustertest.Cluster, id string, opts ...cluster.HandleOption) *cluster.Node {
	t.Helper()
	return c.Join(cluster.Config{Node: id, Metadata: map[string]string{"zone": "b"}}, func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[relayedNote]) error { return nil }, opts...)
		mustRelay(t, n.Pause("note"))
	})
}

func TestLeaveFinishesTheMoveOfAMessage(t *testing.T) {
	natstest.Heavy(t)
	const notes = 50
	names := wire.Cluster("test")
	perLane := cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} })
	for name, move := range map[string]struct {
		to                   cluster.Target
		opts                 []cluster.HandleOption
		source, destination  wire.Stream
		oldFilter, newFilter string
	}{
		"mailbox": {cluster.Any(cluster.Where("zone=b")), nil, wire.Mail, wire.Mail, names.Absolute("node.old.>"), names.Absolute("node.new.>")},
		"lane":    {cluster.Lane("l"), []cluster.HandleOption{perLane}, wire.Lanes, wire.Work, names.Subject(wire.LaneQueue, "note"), names.Absolute("work.note")},
	} {
		t.Run(name, func(t *testing.T) {
			interruptRelay(t, func(t *testing.T, c *clustertest.Cluster, offset time.Duration) {
				web := c.Node("web", nil)
				old := joinPaused(t, c, "old", move.opts...)
				for range notes {
					mustRelay(t, web.Send(t.Context(), move.to, relayedNote{}))
				}
				mustRelay(t, old.Leave(t.Context()))

				c.SetLatency(10 * time.Millisecond)
				mover := joinPaused(t, c, "new")
				for began := time.Now(); countStored(t, web, move.destination, move.newFilter) == 0; {
					if time.Since(began) > 3*time.Minute {
						t.Fatal("no message has moved in 3 minutes")
					}
					time.Sleep(100 * time.Millisecond) // The time is fake.
				}
				time.Sleep(offset) // The time is fake.
				mustRelay(t, mover.Leave(t.Context()))

				left, moved := countStored(t, web, move.source, move.oldFilter), countStored(t, web, move.destination, move.newFilter)
				if left+moved != notes || left == 0 {
					t.Errorf("%d messages have moved and %d are left, want an interrupted move of %d", moved, left, notes)
				}
			})
		})
	}
}

func TestCanceledReplayFinishesItsDeadLetter(t *testing.T) {
	natstest.Heavy(t)
	interruptRelay(t, func(t *testing.T, c *clustertest.Cluster, offset time.Duration) {
		var runs atomic.Int32
		n := c.Node("worker", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[relayedNote]) error {
				if runs.Add(1) == 1 {
					return cluster.Permanent(errors.New("broken"))
				}
				return nil
			})
		})
		mustRelay(t, n.Send(t.Context(), cluster.Any(), relayedNote{}))
		c.Settle()
		seq := c.DeadLetters()[0].Seq

		c.SetLatency(10 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(offset, cancel).Stop()
		err := n.DeadLetters().Replay(ctx, seq)
		c.Settle()

		if replays, letters := int(runs.Load())-1, len(c.DeadLetters()); replays+letters != 1 {
			t.Errorf("Replay() = %v, with %d replays and %d dead letters, want one of the two", err, replays, letters)
		}
	})
}
