package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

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

func TestRepeatedStartsOfSeparateProcesses(t *testing.T) {
	t.Parallel()
	srv := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: admin, password: pw}
		{user: sender, password: pw, permissions: {publish: {deny: [
			"$JS.API.DIRECT.GET.catga_shop_WORK", "$JS.API.STREAM.MSG.GET.catga_shop_WORK"
		]}}}
	] }`))
	connect := func(user string, enter func(*cluster.Node, context.Context) error) *cluster.Node {
		nc := natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw"))
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Sends: []cluster.Message{encode{}}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		wantError(t, enter(n, t.Context()), nil)
		return n
	}

	items := make([]jobs.BatchItem, 200)
	for i := range items {
		items[i] = jobs.BatchItem{ID: fmt.Sprint("job", i), Message: encode{}}
	}
	wantError(t, jobs.StartBatch(t.Context(), connect("admin", (*cluster.Node).Join), items), nil)
	time.Sleep(1100 * time.Millisecond) // A younger job cannot have been through a restart.

	t.Run("a new process does not search", func(t *testing.T) {
		n := connect("admin", (*cluster.Node).Observe)
		wantError(t, jobs.StartBatch(t.Context(), n, items), nil)
		if got := n.Conn().Stats().InMsgs / uint64(len(items)); got > maxRepliesPerRepeat {
			t.Errorf("a repeated start receives %d messages, want at most %d", got, maxRepliesPerRepeat)
		}
	})

	t.Run("a sender needs no permission to read the queue", func(t *testing.T) {
		n := connect("sender", (*cluster.Node).Observe)
		start(t, n, "job0", encode{})
		srv.Stop(t)
		srv.Restart(t)
		natstest.Eventually(t, "the reconnect", func() bool { return n.Conn().Stats().Reconnects > 0 && n.Conn().IsConnected() })

		start(t, n, "job0", encode{})
		if err := n.Conn().LastError(); errors.Is(err, nats.ErrPermissionViolation) {
			t.Errorf("got %v, want no violation", err)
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
			time.Sleep(time.Millisecond)
			if runs.Add(1) > 40 {
				time.Sleep(2 * time.Second)
			}
			return 0, nil
		}, cluster.Concurrency(4))
	})
	time.Sleep(10 * time.Second) // A worker that has just joined does not prefetch.

	startAll()
	last := openStream(t, n, wire.Work).CachedInfo().State.LastSeq
	wantError(t, n.ResumeKind(t.Context(), encode{}.Kind()), nil)
	for runs.Load() <= 40 {
		time.Sleep(100 * time.Millisecond)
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
			time.Sleep(2 * time.Second)
			return 0, nil
		}, cluster.Concurrency(1))
	})
	time.Sleep(time.Second)

	wantError(t, worker.Pause(encode{}.Kind()), nil)
	time.Sleep(3 * time.Second)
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
