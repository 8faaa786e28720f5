package jobs_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// A server that restarts remembers only the IDs of the messages that it still has, and a copy has another ID.
func TestRestartOfNATSDoublesNoMovedJob(t *testing.T) {
	natstest.Heavy(t)
	moves := map[string]func(*testing.T, *clustertest.Cluster, *cluster.Node) (startAll func()){
		"requeued": requeueJobs,
		"routed":   routeJobs,
	}

	for name, move := range moves {
		for _, repeater := range []string{"the reconciler", "Start"} {
			t.Run(name+", repeated by "+repeater, func(t *testing.T) {
				natstest.Bubble(t, func(t *testing.T) {
					c := clustertest.NewOnDisk(t)
					n := c.Join(cluster.Config{Node: "starter", Sends: []cluster.Message{encode{}}}, nil)
					startAll := move(t, c, n)

					c.RestartServer()
					if repeater == "Start" {
						startAll()
					}
					time.Sleep(20 * time.Second)

					wantOneMessagePerJob(t, n)
				})
			})
		}
	}
}

// A repeated start needs about 5 replies, and a search of the queue more than 100.
const maxRepliesPerRepeat = 15

func TestRestartOfNATSCausesNoSearchOfAnUnmovedBacklog(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const count = 200
		c := clustertest.NewOnDisk(t)
		n := c.Join(cluster.Config{Node: "starter", Sends: []cluster.Message{encode{}}}, nil)
		startAll := func() {
			for i := range count {
				start(t, n, fmt.Sprint("job", i), encode{})
				time.Sleep(time.Millisecond) // The messages need different timestamps.
			}
		}
		startAll()
		c.RestartServer()
		time.Sleep(5 * time.Second) // A younger job cannot have been through a restart.

		before := n.Conn().Stats().InMsgs
		startAll()
		if got := (n.Conn().Stats().InMsgs - before) / count; got > maxRepliesPerRepeat {
			t.Errorf("a repeated Start receives %d messages, want at most %d", got, maxRepliesPerRepeat)
		}
	})
}

// requeueJobs lets a worker prefetch jobs, and return them to their queue.
func requeueJobs(t *testing.T, c *clustertest.Cluster, n *cluster.Node) (startAll func()) {
	startAll = func() {
		for i := range 160 {
			start(t, n, fmt.Sprint("job", i), encode{})
		}
	}
	wantError(t, n.PauseKind(t.Context(), encode{}.Kind()), nil)

	var runs atomic.Int32
	worker := c.Node("worker", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) {
			time.Sleep(time.Millisecond) // Fast handlers make the worker prefetch.
			if runs.Add(1) > 40 {
				time.Sleep(2 * time.Second) // Slow handlers leave the prefetched jobs waiting.
			}
			return 0, nil
		}, cluster.Concurrency(4))
	})
	time.Sleep(10 * time.Second) // A worker that has just joined does not prefetch.

	startAll()
	last := openStream(t, n, wire.Work).CachedInfo().State.LastSeq
	wantError(t, n.ResumeKind(t.Context(), encode{}.Kind()), nil)
	for runs.Load() <= 40 {
		time.Sleep(100 * time.Millisecond) // The test runs in fake time.
	}

	wantError(t, worker.Pause(encode{}.Kind()), nil)
	time.Sleep(time.Minute) // A paused worker defers the purge of the originals.
	if openStream(t, n, wire.Work).CachedInfo().State.LastSeq == last {
		t.Fatal("no message was requeued")
	}
	return startAll
}

// routeJobs starts jobs for a node before any node handles their kind. The first worker moves them to its mailbox.
func routeJobs(t *testing.T, c *clustertest.Cluster, n *cluster.Node) (startAll func()) {
	startAll = func() {
		for i := range 3 {
			wantError(t, jobs.Start(t.Context(), n, fmt.Sprint("job", i), cluster.To("worker"), encode{}), nil)
		}
	}
	startAll()

	worker := c.Node("worker", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) {
			time.Sleep(2 * time.Second) // The other jobs must stay in the mailbox.
			return 0, nil
		}, cluster.Concurrency(1))
	})
	time.Sleep(time.Second) // The worker routes the messages.

	wantError(t, worker.Pause(encode{}.Kind()), nil)
	time.Sleep(3 * time.Second) // The running job ends.
	return startAll
}

func wantOneMessagePerJob(t *testing.T, n *cluster.Node) {
	t.Helper()
	messages := map[string]int{}
	for m, err := range n.Queued().Find(t.Context(), cluster.QueuedFilter{}) {
		wantError(t, err, nil)
		messages[m.ID]++
	}

	if len(messages) == 0 {
		t.Error("no job is waiting")
	}
	for id, count := range messages {
		if count != 1 {
			t.Errorf("%s has %d messages, want 1", id, count)
		}
	}
}
