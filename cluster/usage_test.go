package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// A handler that works for minutes ends early when its node leaves. Another node begins anew.
func TestErrLeavingHandsAMessageOver(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	began := make(chan string)
	render := func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, _ *cluster.Msg[greeting]) error {
			began <- n.ID()
			for range 600 {
				select {
				case <-time.After(time.Second): // a part of the work
				case <-n.Leaving():
					return cluster.ErrLeaving
				}
			}
			return nil
		}, cluster.TimeLimit(time.Hour))
	}
	a := d.join("a", render)
	if err := a.Send(d.ctx, cluster.Any(), greeting{"a film"}); err != nil {
		t.Fatal(err)
	}
	got.Println(<-began)
	b := d.join("b", render)
	sees(d.ctx, a, "b")
	left := make(chan error)
	go func() { left <- a.Leave(d.ctx) }()
	got.Println(<-began)
	if err := errors.Join(<-left, b.Leave(d.ctx)); err != nil {
		t.Fatal(err)
	}
	got.Want(t,
		"a",
		"b",
	)
}

func TestViewListsHandlers(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	a := d.join("a", pricer)
	d.join("b", pricer)
	sees(d.ctx, a, "b")
	for _, m := range a.View().Handlers("price.get") {
		got.Println(m.ID)
	}
	got.Want(t,
		"a",
		"b",
	)
}

func TestWatchYieldsTheLifeOfAMember(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	a, b := d.join("a", nil), d.join("b", nil)
	sees(d.ctx, a, "b")
	var wg sync.WaitGroup
	defer wg.Wait()
watch:
	for ev := range a.Watch(d.ctx) {
		got.Println(ev)
		switch ev.Kind {
		case cluster.Synced: // everybody who was there has been told
			wg.Go(func() { _ = b.SetMetadata(d.ctx, map[string]string{"zone": "eu"}) })
		case cluster.Updated:
			got.Println("zone", ev.Member.Metadata["zone"])
			wg.Go(func() { _ = b.Close() })
		case cluster.Left:
			break watch
		}
	}
	got.Want(t,
		"Joined a",
		"Joined b",
		"Synced",
		"Updated b",
		"zone eu",
		"Left b",
	)
}

func TestOnDeadLetterGetsTheReason(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	told := make(chan string)
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error {
			return cluster.Permanent(errors.New("no greetings on Mondays"))
		}, cluster.OnDeadLetter(func(_ context.Context, m *cluster.Msg[cluster.Raw], reason error) error {
			told <- fmt.Sprintf("%s from %s: %v", m.Body.Name, m.From, reason)
			return nil
		}))
	})
	if err := n.Send(d.ctx, cluster.Any(), greeting{}); err != nil {
		t.Fatal(err)
	}
	got.Println(<-told)
	got.Want(t, "greeting from n1: no greetings on Mondays")
}

// The ticks of a tenant's schedule count against the limits of that tenant's lane.
func TestSchedulesReportTheirTarget(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error { return nil }, cluster.PerLane(nil))
	})
	err := n.Schedule(d.ctx, "digest-17", "@daily", greeting{"your digest"}, cluster.SendTo(cluster.Lane("org-17")))
	if err != nil {
		t.Fatal(err)
	}
	all, err := n.Schedules(d.ctx)
	if err != nil {
		t.Fatal(err)
	}
	got.Println(all[0].Name, all[0].To)
	got.Want(t, `digest-17 Lane("org-17")`)
}

// Two at a time may ask a slow partner.
func TestPlacesLimitsTheHolders(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	ask := func(ctx context.Context, then func()) error {
		return n.Lock(ctx, "partner", func(context.Context, cluster.Term) error { then(); return nil }, cluster.Places(2))
	}
	_ = ask(d.ctx, func() {
		_ = ask(d.ctx, func() {
			ctx, cancel := context.WithTimeout(d.ctx, 100*time.Millisecond)
			defer cancel()
			err := ask(ctx, func() { got.Println("three at a time") })
			got.Println("the third one waits:", errors.Is(err, context.DeadlineExceeded))
		})
	})
	got.Want(t, "the third one waits: true")
}

func TestHolderReportsTheTerm(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	_ = n.Lock(d.ctx, "migration", func(ctx context.Context, t cluster.Term) error {
		h, err := n.Holder(ctx, "migration")
		got.Println(h.Node, h.Fence == t.Fence(), err)
		return nil
	})
	h, err := n.Holder(d.ctx, "migration")
	fmt.Fprintf(&got, "%q %v\n", h.Node, err)
	got.Want(t,
		"n1 true <nil>",
		`"" <nil>`,
	)
}

func TestHoldersListsAHeldLock(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	_ = n.Lock(d.ctx, "migration", func(ctx context.Context, _ cluster.Term) error {
		all, err := n.Holders(ctx)
		for _, h := range all {
			got.Println(h.Name, "is with", h.Node, err)
		}
		return nil
	})
	got.Want(t, "migration is with n1 <nil>")
}

func TestWatchHolderYieldsTheLeader(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Lead(n, "billing", func(ctx context.Context, _ cluster.Term) error { <-ctx.Done(); return nil })
	})
	for h := range n.WatchHolder(d.ctx, "billing") {
		if h.Node != "" {
			got.Println(h.Node, "leads")
			break
		}
	}
	got.Want(t, "n1 leads")
}

// A group that is down has a lag, which an operator discards.
func TestSkipGroupClearsTheLag(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	mail := d.join("mail-1", func(n *cluster.Node) {
		cluster.Subscribe(n, "mail", func(context.Context, *cluster.Msg[orderPlaced]) error { return nil })
	})
	shop := d.join("shop-1", nil)
	if err := errors.Join(mail.Leave(d.ctx), shop.Publish(d.ctx, orderPlaced{17})); err != nil {
		t.Fatal(err)
	}
	printLag := func() {
		o, err := shop.Overview(d.ctx)
		if err != nil {
			t.Fatal(err)
		}
		s := o.Subscriptions[0]
		got.Println(s.Kind, s.Lag, s.AtRisk())
	}
	printLag()
	if err := shop.SkipGroup(d.ctx, "mail", time.Time{}); err != nil {
		t.Fatal(err)
	}
	printLag()
	got.Want(t,
		"mail.on.order.placed 1 false",
		"mail.on.order.placed 0 false",
	)
}

// A browser joins a chat room, loses its connection and comes back.
func TestFollowResumesWithSince(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	say := func(who, text string) {
		if err := n.Send(d.ctx, cluster.Topic("room.42"), said{who, text}); err != nil {
			t.Fatal(err)
		}
	}
	say("ann", "hello")
	say("bob", "hi, ann")
	var seen uint64 // the browser sends it back as Last-Event-ID
	for m, err := range cluster.Follow[said](d.ctx, n, "room.42", cluster.Last(50)) {
		if err != nil {
			t.Fatal(err)
		}
		got.Println(m.Body.Who+":", m.Body.Text)
		if seen = m.Seq; m.Body.Who == "bob" {
			break // the connection is lost
		}
	}
	say("ann", "how are you?")
	for m, err := range cluster.Follow[said](d.ctx, n, "room.42", cluster.Since(seen)) {
		if err != nil {
			t.Fatal(err)
		}
		got.Println(m.Body.Who+":", m.Body.Text)
		break
	}
	got.Want(t,
		"ann: hello",
		"bob: hi, ann",
		"ann: how are you?",
	)
}

// The history of an order.
func TestReadYieldsTheHistory(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	for _, where := range []string{"Rome", "Bern", "Oslo"} {
		if err := n.Send(d.ctx, cluster.Topic("order.17"), moved{where}); err != nil {
			t.Fatal(err)
		}
	}
	for m, err := range cluster.Read[moved](d.ctx, n, "order.17", cluster.Since(0)) {
		got.Println(m.Body.Where, err)
	}
	got.Want(t,
		"Rome <nil>",
		"Bern <nil>",
		"Oslo <nil>",
	)
}

// By default calls go to the others in turn; Pick chooses in another way.
func TestPickAppliesEachStrategy(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	a := d.join("a", located)
	d.join("bb", located)
	d.join("cccc", located)
	sees(d.ctx, a, "bb", "cccc")
	ask := func(opts ...cluster.CallOption) int {
		p, err := cluster.Call(d.ctx, a, cluster.Any(), getPrice{"pen"}, opts...)
		if err != nil {
			t.Fatal(err)
		}
		return p.Cents
	}
	got.Println("in turn:", ask()+ask())
	got.Println("local first:", ask(cluster.Pick(cluster.LocalFirst)))
	one := ask(cluster.Pick(cluster.LeastPending))
	got.Println("least pending, one of the others:", one == 2 || one == 4)
	got.Want(t,
		"in turn: 6",
		"local first: 1",
		"least pending, one of the others: true",
	)
}

// A waiting message is set aside, so that it can be examined and replayed later.
func TestQueuedMessageIsSetAside(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	_ = node.Send(d.ctx, cluster.Any(), greeting{}, cluster.ID("suspicious"), cluster.After(time.Hour))

	for m, err := range node.Queued().Find(d.ctx, cluster.QueuedFilter{ID: "suspicious"}) {
		got.Println(err, node.Queued().DeadLetter(d.ctx, m.Ref))
	}
	for letter, err := range node.DeadLetters().List(d.ctx, "greeting") {
		if err == nil {
			got.Println(letter.ID, "-", letter.Reason)
		}
	}
	got.Want(t,
		"<nil> <nil>",
		"suspicious - an operator moved the message to the dead letters",
	)
}

func TestPausedKindsListsAPause(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	node := d.join("a", handleGreetings)
	_ = node.PauseKind(d.ctx, "greeting")

	paused, _ := node.PausedKinds(d.ctx)
	got.Println(paused[0].Kind, time.Since(paused[0].Since) < time.Minute, paused[0].Unconfirmed)
	got.Want(t, "greeting true []")
}

// Nodes are asked by name; those who cannot be asked are named with the reason.
func TestGatherNamesTheNodesThatCannotBeAsked(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	a := d.join("a", nil)
	d.join("b", pricer)
	sees(d.ctx, a, "b")
	said := map[string]string{}
	request := cluster.Raw{Name: "price.get", Data: []byte(`{"SKU":"tea"}`)}
	for answer, err := range a.GatherRaw(d.ctx, cluster.Nodes("a", "b", "eve"), request) {
		switch {
		case errors.Is(err, cluster.ErrNoMember):
			said[answer.Node] = "is no member"
		case errors.Is(err, cluster.ErrNoHandler):
			said[answer.Node] = "does not handle it"
		default:
			said[answer.Node] = string(answer.Body.Data)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(said)) {
		got.Println(id, said[id])
	}
	got.Want(t,
		"a does not handle it",
		`b {"Cents":300}`,
		"eve is no member",
	)
}

func TestTriggerScheduleSendsItsMessage(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	heard := make(chan string, 1)
	n := d.join("n1", greeter(heard))
	if err := n.Schedule(d.ctx, "new-year", "@yearly", greeting{"happy new year"}); err != nil {
		t.Fatal(err)
	}
	got.Println(n.TriggerSchedule(d.ctx, "new-year"))
	got.Println(<-heard)
	got.Want(t,
		"<nil>",
		`n1 hears "happy new year" from n1`,
	)
}

func TestTopicsCountsMessages(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	got.Println(n.Topics(d.ctx))
	for _, room := range []string{"room 42", "lobby", "room 42"} {
		if err := n.Send(d.ctx, cluster.Topic(room), said{"ann", "hello"}); err != nil {
			t.Fatal(err)
		}
	}
	got.Println(n.Topics(d.ctx))
	got.Want(t,
		"[] <nil>",
		"[{lobby 1} {room 42 2}] <nil>",
	)
}

// With one handler slot, the messages of a sender are handled in order, so the latest position wins.
func TestOneSlotKeepsAtMostOnceInOrder(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	const moves = 1000
	shown := make(chan int, moves)
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[cursor]) error {
			runtime.Gosched() // A concurrent handler would overtake this one here.
			shown <- m.Body.X
			return nil
		}, cluster.Concurrency(1))
	})
	for x := range moves {
		if err := n.Send(d.ctx, cluster.All(), cursor{x}, cluster.AtMostOnce()); err != nil {
			t.Fatal(err)
		}
	}
	var positions []int
	for range moves {
		positions = append(positions, <-shown)
	}
	got.Println("in order:", slices.IsSorted(positions))
	got.Want(t, "in order: true")
}

func TestCancelWithCallerReachesTheHandler(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	call, giveUp := context.WithCancel(d.ctx)
	defer giveUp()
	ended := make(chan error)
	d.join("server", func(n *cluster.Node) {
		cluster.HandleCall(n, func(ctx context.Context, _ *cluster.Msg[awaitChange]) (string, error) {
			giveUp() // as if the browser had gone away
			<-ctx.Done()
			ended <- ctx.Err()
			return "", ctx.Err()
		}, cluster.CancelWithCaller())
	})
	_, _ = cluster.Call(call, d.join("client", nil), cluster.Any(), awaitChange{})
	got.Println(<-ended)
	got.Want(t, "context canceled")
}

// A follower that runs in another goroutine misses nothing if its start is fixed first.
func TestSinceFixesTheStartOfAFollower(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	post := func(text string) {
		if err := n.Send(d.ctx, cluster.Topic("room.42"), greeting{text}); err != nil {
			panic(err)
		}
	}
	post("old")

	now := cluster.Since(0)
	for m, err := range cluster.Read[cluster.Raw](d.ctx, n, "room.42", cluster.Last(1)) {
		if err != nil {
			panic(err)
		}
		now = cluster.Since(m.Seq)
	}
	var follower sync.WaitGroup
	follower.Go(func() {
		for m, err := range cluster.Follow[greeting](d.ctx, n, "room.42", now) {
			if err != nil {
				panic(err)
			}
			got.Println(m.Body.Text)
			return
		}
	})
	post("new")
	follower.Wait()
	got.Want(t, "new")
}

func TestOverviewSumsTheNodes(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	heard := make(chan string, 3)
	n1, n2 := d.join("n1", greeter(heard)), d.join("n2", greeter(heard))
	sees(d.ctx, n1, "n2")
	sees(d.ctx, n2, "n1")
	for _, text := range []string{"hello", "how are you", "bye"} {
		if err := n1.Send(d.ctx, cluster.Any(), greeting{text}); err != nil {
			t.Fatal(err)
		}
		<-heard
	}
	o, err := n1.Overview(d.ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range o.Kinds {
		got.Println(k.Kind, "- waiting:", k.Waiting, "nodes:", k.Nodes, "dead letters:", k.Dead)
	}
	var times cluster.Histogram
	for _, r := range o.Reports {
		for _, k := range r.Kinds {
			times = times.Plus(k.Times)
		}
	}
	got.Println("most of them took less than a second:", times.Quantile(0.5).Seconds() < 1)
	got.Want(t,
		"greeting - waiting: 0 nodes: 2 dead letters: 0",
		"most of them took less than a second: true",
	)
}

func TestHistoryCountsRecentCalls(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", pricer)
	for range 3 {
		if _, err := cluster.Call(d.ctx, n, cluster.Any(), getPrice{"pen"}); err != nil {
			t.Fatal(err)
		}
	}
	history, err := n.History(d.ctx)
	if err != nil {
		t.Fatal(err)
	}
	done := uint64(0)
	for _, p := range history["n1"]["price.get"] {
		done += p.Done
	}
	got.Println(done, "calls in the last", cluster.HistorySteps*cluster.HistoryStep)
	got.Want(t, "3 calls in the last 15m0s")
}

func TestResumeOnUndoesPauseOn(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n1, operator := d.join("n1", pricer), d.join("operator", nil)
	sees(d.ctx, operator, "n1")
	for _, change := range []func(context.Context, string, ...string) error{operator.PauseOn, operator.ResumeOn} {
		if err := change(d.ctx, "price.get", "n1"); err != nil {
			t.Fatal(err)
		}
	}
	got.Println("paused:", n1.Stats()[0].Paused)
	got.Want(t, "paused: false")
}

func TestJobStatsCountsADoneJob(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[greeting]) (string, error) { return "hello", nil })
	})
	if err := jobs.Start(d.ctx, n, "greet-ana", cluster.Any(), greeting{"hello"}); err != nil {
		t.Fatal(err)
	}
	if _, err := jobs.Result[string](d.ctx, n, "greet-ana"); err != nil {
		t.Fatal(err)
	}
	if err := n.Leave(d.ctx); err != nil {
		t.Fatal(err)
	}
	for _, s := range n.JobStats() {
		got.Println(s.Done, "done,", s.Failed, "failed")
	}
	got.Want(t, "1 done, 0 failed")
}

func TestUnscheduleReportsAMissingSchedule(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", greeter(make(chan string)))
	if err := n.Schedule(d.ctx, "nightly", "@daily", greeting{"good night"}); err != nil {
		t.Fatal(err)
	}
	got.Println(n.Unschedule(d.ctx, "nightly"))
	got.Println(n.Unschedule(d.ctx, "nightly"))
	got.Want(t,
		"<nil>",
		"cluster: unschedule: no such schedule",
	)
}

func TestProvisionNeverModifiesAStream(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	photos := jetstream.StreamConfig{Name: "PHOTOS", Subjects: []string{"photos.>"}}
	for range 2 { // the second time, it exists
		got.Println(n.Provision(d.ctx, photos))
	}
	photos.Retention = jetstream.WorkQueuePolicy
	got.Println(errors.Is(n.Provision(d.ctx, photos), cluster.ErrDiffers))
	got.Want(t,
		"<nil>",
		"<nil>",
		"true",
	)
}
