package queue_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// blockingKind counts the runs of a handler that returns when finish is closed.
func blockingKind(ran *runs, finish <-chan struct{}) handler.Kind {
	return handler.Kind{Name: "k", Handle: handle(func(ctx context.Context, m *handler.Message) error {
		ran.add(m.ID)
		select {
		case <-finish:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})}
}

func (l *scheduleLab) startKind(k handler.Kind) *queue.Queue {
	q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(k)}})
	l.t.Cleanup(func() { _ = q.Close() })
	l.check(q.Prepare(l.t.Context()))
	l.check(q.Start(l.t.Context()))
	return q
}

func TestReleaseShortensOnlyUnclaimedDeadlines(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		q := l.startKind(blockingKind(&ran, nil))
		send(t, q, msgstore.Any, "running")
		natstest.Eventually(t, "the message runs", func() bool { return ran.len() == 1 })

		naks := must(q.NC.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.>"))
		l.check(q.Release(t.Context(), "k"))
		if nak, err := naks.NextMsg(time.Second); err == nil {
			t.Errorf("the release has shortened the deadline of a running message: %s", nak.Data)
		}
	})
}

// To a node whose handlers saturate its CPU, its own claims come too late.
func TestReleaseSparesOwnMessagesWithoutTheirClaims(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server := must(testbed.Start(t.Context(), testbed.Config{}))
		t.Cleanup(server.Close)
		link := server.NewLink("busy")
		store := must(msgstore.Open(t.Context(), natstest.Dial(t, "", nats.InProcessServer(link)), config{Node: "busy"}.store()))

		var ran runs
		q := newQueue(store, queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(blockingKind(&ran, nil))}})
		defer func() { _ = q.Close() }()
		if err := errors.Join(q.Prepare(t.Context()), q.Start(t.Context())); err != nil {
			t.Fatal(err)
		}
		send(t, q, msgstore.Any, "running")
		natstest.Eventually(t, "the message runs", func() bool { return ran.len() == 1 })

		isQuestion := func(p testbed.Publish) bool {
			return strings.HasPrefix(p.Subject, q.Subject(wire.Touch.Relative("WORK")))
		}
		server.SetTrap(testbed.Trap{Link: link, Effect: testbed.LoseRequest, Match: isQuestion})
		naks := must(server.Conn().SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.>"))
		if err := q.Release(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}

		if nak, err := naks.NextMsg(time.Second); err == nil {
			t.Errorf("the release has shortened the deadline of a running message: %s", nak.Data)
		}
	})
}

// Join leaves only a few subscriptions to spare, however many kinds a node has.
func TestConcurrentReleasesShareOneSubscription(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		q := l.startKind(blockingKind(&ran, nil))
		send(t, q, msgstore.Any, "running")
		natstest.Eventually(t, "the message runs", func() bool { return ran.len() == 1 })

		questions := must(q.NC.SubscribeSync(q.Subject(wire.Touch.Relative("WORK.*"))))
		synctest.Wait() // The pullers subscribe in the background.
		before := q.NC.NumSubscriptions()

		var releases sync.WaitGroup
		defer releases.Wait()
		for range 10 {
			releases.Go(func() { l.check(q.RepeatRelease(t.Context(), "k", func() bool { return true })) })
		}
		for range 10 {
			must(questions.NextMsg(time.Minute))
		}

		synctest.Wait()
		if got := q.NC.NumSubscriptions() - before; got > 1 {
			t.Errorf("ten releases have added %d subscriptions, want at most 1", got)
		}
	})
}

func TestAcksAreRepeatedOnceANewLeaderAcceptsThem(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		k := ran.kind()
		k.Name = "k"
		q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(k)}})
		defer func() { _ = q.Close() }()
		q.AssumeReplicas()
		l.check(q.Prepare(t.Context()))
		l.check(q.Start(t.Context()))
		send(t, q, msgstore.Any, "finished")
		time.Sleep(3 * time.Second) // The message is acknowledged and purged.

		consumer := q.Stream(msgstore.Work) + "." + q.Naming.WorkConsumer("k")
		l.check(q.NC.Publish("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED."+consumer, nil))
		time.Sleep(400 * time.Millisecond) // A slow leader subscribes only now.

		acks := must(q.NC.SubscribeSync("$JS.ACK.>"))
		if m, err := acks.NextMsg(time.Second); err != nil || string(m.Data) != "+ACK" {
			t.Errorf("NextMsg() = %v, %v, want a repeated ack", m, err)
		}
	})
}

// instantsOfARelease recognize the messages of a release.
var instantsOfARelease = map[string]func(*nats.Msg) bool{
	"question": func(m *nats.Msg) bool { return strings.Contains(m.Subject, ".touch.WORK.") && m.Reply != "" },
	"barrier":  func(m *nats.Msg) bool { return strings.HasPrefix(m.Subject, "$JS.ACK.") && m.Reply != "" },
	"touch": func(m *nats.Msg) bool {
		return strings.Contains(m.Subject, ".touch.WORK.") && m.Reply == "" && len(m.Data) == 0
	},
}

// electionLab has three servers, and nodes that are connected to one that does not lead their consumer.
type electionLab struct {
	leader *natstest.Server
	nodes  []*queue.Queue
	ran    runs
	finish chan struct{}
}

// startElectionLab returns once the given number of messages are running.
func startElectionLab(t *testing.T, messages int) *electionLab {
	t.Helper()
	servers := natstest.StartCluster(t, 3).Servers
	l := &electionLab{finish: make(chan struct{})}
	c := config{Node: "first", Streams: provision.Options{Replicas: 3}}
	first := start(t, servers[0].URL(), c, l.ran.kind())
	info := must(first.JS.Consumer(t.Context(), first.Stream(msgstore.Work), first.Naming.WorkConsumer("k"))).CachedInfo()
	if err := first.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}

	at := slices.IndexFunc(servers, func(s *natstest.Server) bool { return s.Name() == info.Cluster.Leader })
	if at < 0 {
		natstest.SetupFailedf(t, "the consumer has no leader")
	}
	l.leader = servers[at]

	for _, c.Node = range []string{"a", "b"} {
		l.nodes = append(l.nodes, start(t, servers[(at+1)%3].URL(), c, blockingKind(&l.ran, l.finish)))
	}
	for i := range messages {
		send(t, l.nodes[0], msgstore.Any, fmt.Sprint(i))
	}
	natstest.Eventually(t, "all messages run", func() bool { return l.ran.len() == messages })
	return l
}

// awaitElection returns once the release that follows an election has taken effect.
func (l *electionLab) awaitElection(t *testing.T, elections *nats.Subscription) {
	t.Helper()
	if _, err := elections.NextMsg(time.Minute); err != nil {
		natstest.SetupFailedf(t, "the consumer has elected no leader: %v", err)
	}
	time.Sleep(4 * time.Second) // A wrong redelivery needs time to happen.
}

func (l *electionLab) watchElections() *nats.Subscription {
	q := l.nodes[0]
	return must(q.NC.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED." + q.Stream(msgstore.Work) + ".*"))
}

func (l *electionLab) wantSingleRuns(t *testing.T) {
	t.Helper()
	for i := range l.ran.len() {
		if n := l.ran.of(fmt.Sprint(i)); n != 1 {
			natstest.Violationf(t, "message %d has run %d times, want once", i, n)
		}
	}
}

func TestLeaderIsKilledDuringARelease(t *testing.T) {
	natstest.Slow(t)
	for name, isInstant := range instantsOfARelease {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := startElectionLab(t, 8)
			q := l.nodes[0]
			elections := l.watchElections()

			var isKilled atomic.Bool
			for _, subject := range []string{"$JS.ACK.>", q.Subject("touch.WORK.*")} {
				must(q.NC.Subscribe(subject, func(m *nats.Msg) {
					if isInstant(m) && !isKilled.Swap(true) {
						l.leader.Kill()
					}
				}))
			}
			if err := q.NC.Publish(q.Subject("touch.WORK."+q.Naming.WorkConsumer("k")), []byte("stopped")); err != nil {
				t.Fatal(err)
			}

			l.awaitElection(t, elections)
			l.wantSingleRuns(t)
		})
	}
}

func TestMessagesThatFinishDuringAnElectionStayFinished(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	l := startElectionLab(t, 8)
	elections := l.watchElections()

	l.leader.Kill()
	close(l.finish)

	l.awaitElection(t, elections)
	l.wantSingleRuns(t)
}
