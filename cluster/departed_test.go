package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

type memo struct{ Text string }

func (memo) Kind() string { return "memo" }

// fleet is a cluster in fake time whose nodes come and go. Its keeper stays, and handles no memos.
type fleet struct {
	*testing.T
	server *testbed.Server
	keeper *pod
	log    natstest.Transcript
}

type pod struct {
	*cluster.Node
	link    *testbed.Link
	handled natstest.Transcript
	notices natstest.Transcript
	blockOn string // the memo whose handler never finishes
}

func runFleet(t *testing.T, test func(*fleet)) { runFleetOn(t, testbed.Config{}, test) }

func runFleetOn(t *testing.T, cfg testbed.Config, test func(*fleet)) {
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), cfg)
		f := &fleet{T: t, server: server}
		f.must(err)
		t.Cleanup(server.Close)
		f.keeper = f.join("keeper")
		test(f)
	})
}

func (f *fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fleet) pass(d time.Duration) {
	time.Sleep(d) // The time is fake.
}

func (f *fleet) newPod(id string, opts ...nats.Option) *pod {
	p := &pod{link: f.server.NewLink(id)}
	nc, err := cluster.Dial(f.Context(), "", append(opts, nats.InProcessServer(p.link))...)
	f.must(err)
	p.Node, err = cluster.New(nc, cluster.Config{
		Cluster: "shop", Node: id, Log: f.log.WarnLogger(), OnMissedBroadcasts: func() { p.notices.Println("missed") },
	})
	f.must(err)
	f.Cleanup(func() {
		_ = p.Close()
		nc.Close()
	})

	if id == "keeper" {
		cluster.Handle(p.Node, func(context.Context, *cluster.Msg[postcard]) error { return nil })
		return p
	}
	cluster.Handle(p.Node, func(ctx context.Context, m *cluster.Msg[memo]) error {
		if m.Body.Text == p.blockOn {
			<-ctx.Done()
			return ctx.Err()
		}
		p.handled.Println(m.Body.Text)
		return nil
	})
	return p
}

func (f *fleet) join(id string) *pod {
	f.Helper()
	p := f.newPod(id)
	f.must(p.Join(f.Context()))
	return p
}

func (f *fleet) joinAndLeave(id string) {
	p := f.join(id)
	p.notices.Await(f, "missed") // Otherwise the notice of its first Join would wait for the next one.
	f.must(p.Leave(f.Context()))
	f.pass(time.Second)
}

func (p *pod) kill() {
	p.link.Kill()
	p.Conn().Close()
}

func (f *fleet) send(to cluster.Target, text string) {
	f.Helper()
	f.must(f.keeper.Send(f.Context(), to, memo{text}, cluster.AllowOffline()))
}

func (f *fleet) limitConsumers(limit int) {
	for _, s := range []wire.Stream{wire.Mail, wire.Fanout} {
		f.editStream(s, func(config *jetstream.StreamConfig) { config.MaxConsumers = limit })
	}
}

func (f *fleet) editStream(s wire.Stream, edit func(*jetstream.StreamConfig)) {
	js, _ := jetstream.New(f.server.Conn())
	stream, err := js.Stream(f.Context(), wire.Cluster("shop").Stream(s))
	f.must(err)

	config := stream.CachedInfo().Config
	edit(&config)
	_, err = js.UpdateStream(f.Context(), config)
	f.must(err)
}

// wantConsumers checks which nodes have a consumer of a stream, apart from the keeper.
func (f *fleet) wantConsumers(s wire.Stream, want ...string) {
	f.Helper()
	want = slices.Sorted(slices.Values(slices.Concat(want, []string{"keeper"})))
	if got := listConsumerOwners(f.T, f.keeper.Node, s); !slices.Equal(got, want) {
		f.Errorf("the consumers of %s belong to %v, want %v", s, got, want)
	}
}

// awaitAnnouncement returns when the next deletion of a consumer is announced.
func (f *fleet) awaitAnnouncement(cause func()) {
	sub, err := f.server.Conn().SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.>")
	f.must(err)
	f.must(f.server.Conn().Flush())
	cause()
	_, err = sub.NextMsg(7 * time.Minute)
	f.must(err)
}

// stallNext delays the next request of a node whose subject contains a text. The channel is closed when the delay begins.
func (f *fleet) stallNext(p *pod, text string, d time.Duration) <-chan struct{} {
	struck := make(chan struct{})
	f.server.SetTrap(testbed.Trap{
		Link: p.link, Effect: testbed.Stall, Duration: d,
		Match:    func(m testbed.Publish) bool { return strings.Contains(m.Subject, text) },
		OnStrike: func(*testbed.Link, testbed.Publish) { close(struck) },
	})
	return struck
}

func TestOnlyProofOfExitEndsTheBroadcastsOfAnAnonymousNode(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		exited, cut := f.join(""), f.join("")
		cut.link.Cut()
		exited.link.Cut()
		f.send(cluster.All(), "early")
		f.send(cluster.To(exited.ID()), "mail")

		// This node has its consumers, but no record yet, when those of the other one are deleted.
		joining := f.newPod("")
		f.stallNext(joining, wire.Cluster("shop").KeySubject(wire.Members, ""), 1500*time.Millisecond)
		f.awaitAnnouncement(exited.kill)
		f.must(joining.Join(f.Context()))
		f.pass(5 * time.Second)
		f.wantConsumers(wire.Fanout, cut.ID(), joining.ID())

		f.pass(5 * time.Minute)
		f.wantConsumers(wire.Mail, joining.ID())
		letters := 0
		for _, err := range f.keeper.DeadLetters().List(f.Context(), "memo") {
			f.must(err)
			letters++
		}
		if letters != 1 {
			f.Errorf("got %d dead letters, want the mail of the node that has exited", letters)
		}

		f.send(cluster.All(), "late")
		cut.link.Heal()
		f.pass(20 * time.Second)
		f.send(cluster.To(cut.ID()), "welcome")
		f.pass(time.Second)
		cut.handled.WantInAnyOrder(f, "early", "late", "welcome")
		cut.notices.Want(f, "")
		joining.handled.Want(f, "late")
	})
}

func TestDormantMailboxLosesAndRepeatsNothing(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		tidy, overtaken := f.join("tidy"), f.newPod("overtaken")
		overtaken.blockOn = "slow"
		f.must(overtaken.Join(f.Context()))
		f.send(cluster.To("overtaken"), "slow")
		f.send(cluster.Nodes("tidy", "overtaken"), "handled")
		f.pass(100 * time.Millisecond)
		tidy.kill()
		overtaken.kill()
		f.pass(time.Millisecond) // Mail that NATS delivers before it has noticed the kill would keep the consumer.
		f.send(cluster.To("tidy"), "before")
		f.send(cluster.All(), "broadcast")

		f.pass(4 * time.Minute)
		f.wantConsumers(wire.Mail, "tidy", "overtaken")
		f.pass(130 * time.Second)
		f.wantConsumers(wire.Mail, "overtaken")
		f.send(cluster.To("tidy"), "after")

		tidy, overtaken = f.join("tidy"), f.join("overtaken")
		f.pass(20 * time.Second)
		tidy.handled.WantInAnyOrder(f, "before", "after", "broadcast")
		overtaken.handled.WantInAnyOrder(f, "slow", "broadcast")
	})
}

func TestAbsentNodesYieldInOrder(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		f.joinAndLeave("z-awaited")
		f.joinAndLeave("a-awaited")
		f.send(cluster.All(), "broadcast")
		f.send(cluster.Nodes("z-awaited", "a-awaited"), "mail")
		f.joinAndLeave("z-idle")
		f.joinAndLeave("a-idle")
		anonymous := f.join("")
		anonymous.link.Cut()
		f.pass(20 * time.Second)
		f.limitConsumers(6)

		owners := []string{anonymous.ID(), "z-idle", "a-idle", "z-awaited", "a-awaited"}
		for i := range owners {
			owners[i] = f.join(fmt.Sprint("new-", i)).ID()
			f.wantConsumers(wire.Mail, owners...)
			f.wantConsumers(wire.Fanout, owners...)
		}
		if got := f.log.Count("evicted the consumer"); got != len(owners) {
			f.Errorf("got %d warnings of an eviction, want %d", got, len(owners))
		}

		f.pass(time.Minute)
		if err := f.newPod("surplus").Join(f.Context()); err == nil || !strings.Contains(err.Error(), "raise max_consumers") {
			f.Errorf("Join() = %v while all consumers belong to members, want the advice to raise the limit", err)
		}

		f.limitConsumers(8)
		back := f.join("z-awaited")
		anonymous.link.Heal()
		f.pass(20 * time.Second)
		back.handled.Want(f, "mail")
		back.notices.Await(f, "missed")
		anonymous.notices.Await(f, "missed")
	})
}

func TestRestartingNodeYieldsLast(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		restarting := f.join("restarting")
		f.joinAndLeave("gone")
		f.send(cluster.All(), "early")
		f.send(cluster.To("gone"), "mail")
		f.pass(61 * time.Second)
		f.limitConsumers(3)

		f.must(restarting.Leave(f.Context()))
		f.pass(50 * time.Second)
		f.join("new")
		f.wantConsumers(wire.Mail, "new", "restarting")
		f.wantConsumers(wire.Fanout, "new", "restarting")

		f.join("newer")
		f.wantConsumers(wire.Fanout, "new", "newer")
	})
}

func TestEvictionRepeatsNoHandledMail(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		for _, id := range []string{"overtaken", "orderly"} {
			p := f.newPod(id)
			p.blockOn = map[string]string{"overtaken": "first", "orderly": "second"}[id]
			f.must(p.Join(f.Context()))
			f.send(cluster.To(id), "first")
			f.send(cluster.To(id), "second")
			f.pass(100 * time.Millisecond)
			p.kill()
			f.pass(5 * time.Second)
		}
		f.limitConsumers(3)
		f.join("new")
		f.wantConsumers(wire.Mail, "new", "overtaken")

		f.limitConsumers(4)
		overtaken, orderly := f.join("overtaken"), f.join("orderly")
		f.pass(20 * time.Second)
		overtaken.handled.Want(f, "first")
		orderly.handled.Want(f, "second")
	})
}

func TestEvictedNodeIsNoRecipient(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		f.joinAndLeave("away")
		f.must(f.keeper.Send(f.Context(), cluster.All(), memo{"kept"}))
		f.limitConsumers(2)
		if err := f.join("new").Send(f.Context(), cluster.Others(), memo{"lost"}); err == nil {
			f.Error("Send() = nil, although the only recipient has lost its consumer")
		}
	})
}

func TestJoiningNodeNeverYields(t *testing.T) {
	natstest.Heavy(t)
	for _, isReturning := range []bool{false, true} {
		runFleet(t, func(f *fleet) {
			if isReturning {
				f.joinAndLeave("slow")
				f.pass(40 * time.Second)
			}
			f.limitConsumers(2)

			slow, joined := f.newPod("slow"), make(chan error, 1)
			registering := f.stallNext(slow, wire.Cluster("shop").KeySubject(wire.Members, ""), 3*time.Second)
			go func() { joined <- slow.Join(f.Context()) }()
			<-registering
			f.send(cluster.All(), "broadcast")
			if f.newPod("rival").Join(f.Context()) == nil {
				f.Errorf("a node has taken the consumers of one that is joining (returning: %v)", isReturning)
			}
			f.must(<-joined)
			slow.handled.Await(f, "broadcast")
		})
	}
}

func TestManyNodesJoinAFullClusterTogether(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		const nodes = 24
		for i := range nodes {
			f.joinAndLeave(fmt.Sprint("old-", i))
		}
		f.limitConsumers(nodes + 1)

		var joining sync.WaitGroup
		for i := range nodes {
			p := f.newPod(fmt.Sprint("new-", i))
			joining.Go(func() {
				if err := p.Join(f.Context()); err != nil {
					f.Error(err)
				}
			})
		}
		joining.Wait()
	})
}

func TestNodeReturnsDuringTheDeletionOfItsConsumers(t *testing.T) {
	natstest.Heavy(t)
	// The last check is 1 s after the announcement, and the deletion then takes another 500 ms to reach NATS.
	for name, c := range map[string]struct {
		delay, updateDelay time.Duration
		isTooLate          bool
	}{
		"before the last check":             {delay: 990 * time.Millisecond},
		"between check and deletion":        {delay: 1200 * time.Millisecond, isTooLate: true},
		"deleted between lookup and update": {1200 * time.Millisecond, 500 * time.Millisecond, true},
		"after the deletion":                {delay: 2 * time.Second, isTooLate: true},
	} {
		for _, rule := range []string{"dormant", "evicted"} {
			t.Run(rule+"/"+name, func(t *testing.T) {
				runFleet(t, func(f *fleet) {
					f.joinAndLeave("b")
					f.send(cluster.To("b"), "old mail")
					f.send(cluster.All(), "old broadcast")

					joined := make(chan error, 1)
					f.awaitAnnouncement(func() {
						if rule == "dormant" {
							f.stallNext(f.keeper, "CONSUMER.DELETE", 500*time.Millisecond)
							joined <- nil
							return
						}
						f.limitConsumers(2)
						rival := f.newPod("rival")
						f.stallNext(rival, "CONSUMER.DELETE.catga_shop_FANOUT", 500*time.Millisecond)
						go func() { joined <- rival.Join(f.Context()) }()
					})
					f.pass(c.delay)
					f.limitConsumers(3)

					b := f.newPod("b")
					f.stallNext(b, "CONSUMER.CREATE.catga_shop_FANOUT", c.updateDelay)
					began := time.Now()
					f.must(b.Join(f.Context()))
					if took := time.Since(began); took > 3*time.Second {
						f.Errorf("Join took %v, want it to return once the deletion is decided", took)
					}

					f.send(cluster.To("b"), "new mail")
					f.send(cluster.All(), "new broadcast")
					f.must(<-joined)
					f.pass(20 * time.Second)

					want := []string{"old mail", "new mail", "new broadcast"}
					if rule == "evicted" && c.isTooLate {
						b.notices.Await(f, "missed")
					} else {
						b.notices.Want(f, "")
						want = append(want, "old broadcast")
					}
					b.handled.WantInAnyOrder(f, want...)
				})
			})
		}
	}
}

func TestFirstNodeAfterADowntimeSparesTheMailboxesOfTheOthers(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		f.joinAndLeave("b")
		f.must(f.keeper.Leave(f.Context()))
		f.pass(10 * time.Minute)

		f.keeper = f.join("keeper")
		f.pass(30 * time.Second)
		f.wantConsumers(wire.Mail, "b")
		f.pass(2 * time.Minute)
		f.wantConsumers(wire.Mail)
	})
}
