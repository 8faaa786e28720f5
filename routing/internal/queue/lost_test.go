package queue_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// A node is killed and its messages are released: they run elsewhere. Those of the living nodes do
// not run twice.
func TestReleaseOfAKilledNode(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	lost := startNode(t, url, "lost")
	q := open(t, url, config{Node: "sender"})
	for i := range 10 {
		send(t, q, msgstore.Any, fmt.Sprint("slow", i))
	}
	for range 10 {
		lost.Await("run")
	}
	lost.Kill()
	finish := make(chan struct{})
	var ran runs
	for _, id := range []string{"a", "b"} {
		join(t, url, id, handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error { ran.add(m.ID); <-finish; return nil })})
	}
	for i := range 10 {
		send(t, q, msgstore.Any, fmt.Sprint("other", i))
	}
	natstest.Eventually(t, "the others run", func() bool { return ran.len() == 10 })
	defer natstest.RequireReleases(t, q.NC)()
	start := time.Now()
	if err := q.Release(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "all run", func() bool { return ran.len() == 20 })
	t.Logf("the messages ran elsewhere after %v", time.Since(start))
	if time.Since(start) > 5*time.Second {
		natstest.Latef(t, "the failover took %v, want at most 5 s", time.Since(start))
	}
	// What runs twice does so when the server has waited for the 300 ms of the release.
	time.Sleep(500 * time.Millisecond) // The shortened ack deadline must pass.
	close(finish)
	holds(t, url, "WORK", 0)
	for id, n := range ran.n {
		if n != 1 {
			natstest.Violationf(t, "%s ran %d times", id, n)
		}
	}
}

// A consumer of a replicated stream does not know yet from where on it has acks. The release does not speak of messages
// that have never existed.
func TestReleaseWithANewConsumer(t *testing.T) {
	t.Parallel()
	url := natstest.StartCluster(t, 3).URL()
	c := config{Node: "a", Streams: provision.Options{Replicas: 3}}
	var ran runs
	q := start(t, url, c, handler.Kind{Handle: handle(func(ctx context.Context, m *handler.Message) error { ran.add(m.ID); <-ctx.Done(); return ctx.Err() })})
	send(t, q, msgstore.Any, "1", "2")
	natstest.Eventually(t, "both run", func() bool { return ran.len() == 2 })
	before := q.NC.Stats().OutMsgs
	if err := q.Release(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	if n := q.NC.Stats().OutMsgs - before; n > 1000 {
		t.Errorf("the node sends %d messages to release 2", n)
	}
}

// A node that leaves does not wait until NATS stores what it moves for another one.
func TestTransferEndsWithItsContext(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	q := open(t, url, config{Node: "a"})
	send(t, q, msgstore.Node("lost"), "x")
	if err := q.JS.DeleteStream(t.Context(), q.Stream(msgstore.Dead)); err != nil {
		t.Fatal(err)
	}
	tries, err := q.NC.SubscribeSync(q.Subject("dead.>")) // a stream that does not answer
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- q.Transfer(ctx, "lost", kvregistry.MailDeadLetter) }()
	if _, err := tries.NextMsg(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	stop()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(15 * time.Second): // it tries for 30 s
		t.Error("it still tries to store a dead letter")
	}
}

func TestMailboxOfALostNode(t *testing.T) {
	t.Parallel()
	for name, mail := range map[string]kvregistry.MailPolicy{"keep": kvregistry.MailKeep, "move": kvregistry.MailReroute, "dead letter": kvregistry.MailDeadLetter} {
		t.Run(name, func(t *testing.T) {
			url := natstest.Start(t).URL()
			lost := startNode(t, url, "lost")
			var ran runs
			q := join(t, url, "a", ran.kind())
			send(t, q, msgstore.Node("lost"), "slow")
			lost.Await("run")
			lost.Kill()
			send(t, q, msgstore.Node("lost"), "x")
			if mail == kvregistry.MailKeep {
				start := time.Now()
				var again runs
				join(t, url, "lost", again.kind())
				natstest.Eventually(t, "it runs both when it is back", func() bool { return again.len() == 2 })
				t.Logf("after %v", time.Since(start))
			} else {
				ctx, stop := context.WithCancel(t.Context())
				moved := make(chan error)
				go func() { moved <- q.Transfer(ctx, "lost", mail) }()
				if mail == kvregistry.MailReroute {
					natstest.Eventually(t, "another node runs both", func() bool { return ran.len() == 2 })
					send(t, q, msgstore.Node("lost"), "late")
					natstest.Eventually(t, "also what comes later", func() bool { return ran.len() == 3 })
				} else {
					holds(t, url, "DEAD", 2)
				}
				stop()
				if err := <-moved; err != nil {
					t.Error(err)
				}
			}
			holds(t, url, "MAIL", 0)
		})
	}
}

// A leader of the consumer steps down and drops what it was about to deliver. That comes again before the ack wait
// is over.
func TestElectionsWhileMessagesAreDelivered(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	url := natstest.StartCluster(t, 3).URL()
	c := config{Node: "a", Streams: provision.Options{Replicas: 3}}
	var ran runs
	start(t, url, c, ran.kind())
	c.Node = "sender"
	end := load(t, open(t, url, c), msgstore.Any, 0, &ran)
	nc := natstest.Dial(t, url)
	for range 8 {
		time.Sleep(700 * time.Millisecond) // Let messages flow between elections.
		stepDown(nc)
	}
	end()
}

// A connection breaks with messages that are on their way to its node. They come again, too.
func TestConnectionBreaksWhileMessagesAreDelivered(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	server := natstest.Start(t)
	proxy := natstest.NewProxy(t, server.URL())
	var ran runs
	join(t, proxy.URL(), "a", ran.kind())
	q := open(t, server.URL(), config{Node: "sender"})
	for to, pause := range map[msgstore.Target]time.Duration{msgstore.Any: 0, msgstore.Node("a"): 8 * time.Millisecond, msgstore.All: 0} {
		end := load(t, q, to, pause, &ran) // a mailbox must not get full
		for range 8 {
			time.Sleep(300 * time.Millisecond) // Let messages flow between disconnects.
			proxy.Drop()
		}
		end()
	}
}

// A node leaves while another NATS server delivers messages to it. Another node gets these soon.
func TestLeaveWhileMessagesAreDelivered(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	c := config{Node: "b", Streams: provision.Options{Replicas: 3}}
	var ran runs
	start(t, servers[0].URL(), c, ran.kind())
	c.Node = "sender"
	end := load(t, open(t, servers[0].URL(), c), msgstore.Any, 0, &ran)
	c.Node = "a"
	for i := range 12 {
		q := start(t, servers[i%3].URL(), c, ran.kind())
		time.Sleep(300 * time.Millisecond) // Let the node receive messages before it leaves.
		if err := q.Leave(t.Context()); err != nil {
			t.Error(err)
		}
	}
	end()
}

// load sends messages from 16 goroutines until end is called. After that, all must have run within 10 s.
func load(t *testing.T, q *queue.Queue, to msgstore.Target, pause time.Duration, ran *runs) (end func()) {
	t.Helper()
	checkReleases := natstest.RequireReleases(t, q.NC)
	ctx, stop := context.WithCancel(t.Context())
	var sent runs
	var sending sync.WaitGroup
	for sender := range 16 {
		sending.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				time.Sleep(pause) // Pace the sender.
				id := fmt.Sprint(to, sender, "-", i)
				if q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", Header: queue.Label(id)}) == nil {
					sent.add(id)
				}
			}
		})
	}
	return func() {
		t.Helper()
		stop()
		sending.Wait()
		begin := time.Now()
		for id := range sent.n {
			natstest.Eventually(t, "all run", func() bool { return ran.of(id) > 0 })
		}
		t.Logf("all %d messages to %s had run after %v", sent.len(), to, time.Since(begin))
		if time.Since(begin) > 10*time.Second {
			natstest.Latef(t, "the last messages took %v, want at most 10 s", time.Since(begin))
		}
		checkReleases()
	}
}

// stepDown makes another server the leader of the consumer for shared work.
func stepDown(nc *nats.Conn) {
	_, _ = nc.Request("$JS.API.CONSUMER.LEADER.STEPDOWN.catga_test_WORK."+wire.ClassicNaming.WorkConsumer("k"), nil, time.Second)
}

// A leader steps down while messages run that had waited for longer than the ack wait. No other node gets them.
func TestElectionWhileOldMessagesRun(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	url := natstest.StartCluster(t, 3).URL()
	c := config{Node: "sender", Streams: provision.Options{Replicas: 3}}
	q := open(t, url, c)
	for i := range 16 {
		send(t, q, msgstore.Any, fmt.Sprint(i))
	}
	time.Sleep(16 * time.Second) // The messages must be older than the ack deadline.
	var ran, again runs
	finish := make(chan struct{})
	c.Node = "a"
	start(t, url, c, handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error { ran.add(m.ID); <-finish; return nil })})
	natstest.Eventually(t, "all run", func() bool { return ran.len() == 16 })
	c.Node = "b"
	start(t, url, c, again.kind())
	time.Sleep(time.Second) // Stay ahead of the regular extension after 3 s.
	stepDown(natstest.Dial(t, url))
	time.Sleep(3 * time.Second) // A wrong redelivery needs time to happen.
	close(finish)
	holds(t, url, "WORK", 0)
	if again.len() > 0 {
		natstest.Violationf(t, "%d messages ran twice", again.len())
	}
}

// The connection of one node breaks every second. That does not hold up the message of a killed node.
func TestReleaseWhileANodeLosesItsConnection(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	lost := startNode(t, url, "lost")
	send(t, open(t, url, config{Node: "sender"}), msgstore.Any, "slow")
	lost.Await("run slow")
	var ran runs
	join(t, url, "a", ran.kind())
	proxy := natstest.NewProxy(t, url)
	join(t, proxy.URL(), "b", ran.kind())
	lost.Kill()
	begin := time.Now()
	for ran.of("slow") == 0 && time.Since(begin) < 12*time.Second {
		time.Sleep(time.Second) // Disconnect once a second.
		proxy.Drop()
	}
	if ran.of("slow") == 0 {
		t.Errorf("it does not run elsewhere within %v", time.Since(begin))
	}
}

// A message that kills each node that runs it becomes a dead letter.
func TestPoison(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	q := open(t, url, config{Node: "sender"})
	send(t, q, msgstore.Any, "poison")
	for range 8 {
		p := startNode(t, url, "n")
		p.Await("run poison")
		_ = p.Wait()
		if err := q.Release(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
	}
	var ran runs
	join(t, url, "last", ran.kind())
	holds(t, url, "DEAD", 1)
	if ran.len() != 0 {
		natstest.Violationf(t, "it ran again")
	}
}

// Beside a subscriber to ">", the server keeps delivering to the pull requests of nodes that have crashed.
func TestDeliveriesThatReachNoNodeCountOnceAgainstASuspect(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	_ = join(t, url, "first", ran.kind()).Close()

	suspect := msgstore.Message{To: msgstore.Any, Kind: "k", ID: "healthy", Header: map[string][]string{msgstore.HeaderDeliveries: {"6"}}}
	if err := open(t, url, config{Node: "sender"}).Send(t.Context(), suspect); err != nil {
		t.Fatal(err)
	}

	consumer := must(stream(t, url, "WORK").Consumer(t.Context(), "w:k"))
	for range 3 {
		if err := must(consumer.Next()).Nak(); err != nil {
			t.Fatal(err)
		}
	}

	join(t, url, "last", ran.kind())
	natstest.Eventually(t, "the message runs", func() bool { return ran.of("healthy") == 1 })
}

func TestLongHandler(t *testing.T) {
	t.Parallel()
	t.Run("its message is copied", func(t *testing.T) { t.Parallel(); longHandler(t) })
	t.Run("LATER is full", func(t *testing.T) { t.Parallel(); longHandlerWhileLaterIsFull(t) })
}

// longAfter is when a standby comes due. A node that stalls for two thirds of it rightly has its message redelivered.
const longAfter = 3 * time.Second

// crampedConfig returns the configuration of a node with small streams, for which a handler soon counts as long-running.
func crampedConfig(node string) config {
	return config{Node: node, Streams: provision.Options{MaxBytes: 4 << 20}, LongAfter: longAfter}
}

// fillHalfOfWork sends messages whose space is needed once they are handled.
func fillHalfOfWork(t *testing.T, q *queue.Queue) {
	t.Helper()
	for range 3 {
		if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", Data: make([]byte, 800<<10)}); err != nil {
			t.Fatal(err)
		}
	}
}

// A handler that runs for long does not hold up the log, and its message is not lost with
// its node.
func longHandler(t *testing.T) {
	t.Helper()
	url := natstest.Start(t).URL()
	finish := make(chan struct{})
	var ran runs
	slow := handler.Kind{Handle: handle(func(ctx context.Context, m *handler.Message) error {
		ran.add(m.ID)
		if strings.HasPrefix(m.ID, "long") {
			select {
			case <-finish:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})}
	q := start(t, url, crampedConfig("a"), slow)
	send(t, q, msgstore.Any, "long")
	fillHalfOfWork(t, q)
	holds(t, url, "WORK", 0)
	time.Sleep(longAfter + time.Second) // A standby that is not replaced would come due by then.
	if ran.of("long") != 1 {
		t.Error("the copy ran although the node lives")
	}
	close(finish)
	holds(t, url, "LATER", 0)
	if ran.of("long") != 1 {
		t.Error("the copy ran")
	}

	finish = make(chan struct{})
	send(t, q, msgstore.Any, "long, its node is closed")
	fillHalfOfWork(t, q)
	holds(t, url, "LATER", 1)
	if err := q.Close(); err != nil {
		t.Error(err)
	}
	var again runs
	start(t, url, crampedConfig("b"), again.kind())
	natstest.Eventually(t, "another node runs it", func() bool { return again.of("long, its node is closed") == 1 })
	holds(t, url, "LATER", 0)
}

// A node that has lost its connection for a moment asks for messages again, while the server still has
// its earlier pull requests. What is too much for the node waits for a place.
func TestBusyAfterAReconnect(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	proxy := natstest.NewProxy(t, server.URL())
	finish := make(chan struct{})
	var ran runs
	join(t, proxy.URL(), "a", handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error { ran.add(m.ID); <-finish; return nil })})
	q := open(t, server.URL(), config{Node: "sender"})
	time.Sleep(500 * time.Millisecond) // Let the node send a pull request.
	proxy.Drop()
	time.Sleep(1200 * time.Millisecond) // Let it reconnect and send another one.
	for i := range 17 {
		send(t, q, msgstore.Any, fmt.Sprint(i))
	}
	natstest.Eventually(t, "it runs as many as it can", func() bool { return ran.len() == 16 })
	time.Sleep(500 * time.Millisecond) // Let the surplus message arrive and be returned.
	close(finish)
	holds(t, server.URL(), "WORK", 0)
	for l, err := range q.DeadLetters().List(t.Context(), "") {
		t.Errorf("%s is a dead letter: %s %v", l.ID, l.Reason, err)
	}
	if ran.len() != 17 {
		natstest.Violationf(t, "%d of 17 ran", ran.len())
	}
}
