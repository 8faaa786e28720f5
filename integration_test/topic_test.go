package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type (
	chat struct{ N int }
	left struct{ Who string }
)

func (chat) Kind() string { return "chat.line" }
func (left) Kind() string { return "chat.left" }

// say sends the numbers from one to another to a topic.
func say(t *testing.T, n *cluster.Node, topic string, from, to int) {
	t.Helper()
	for i := from; i <= to; i++ {
		if err := n.Send(bounded(t), cluster.Topic(topic), chat{i}); err != nil {
			t.Fatal(err)
		}
	}
}

// hears checks that a new follower sees the numbers from one to another, and returns the Seq of the last one.
func hears(t *testing.T, n *cluster.Node, topic string, start cluster.Start, from, to int) (seq uint64) {
	t.Helper()
	next := from
	for m, err := range cluster.Follow[chat](bounded(t), n, topic, start) {
		if err != nil || m.Body.N != next {
			t.Fatalf("%s: %+v, %v, want %d", topic, m, err, next)
		}
		if next == to {
			return m.Seq
		}
		next++
	}
	t.Fatalf("%s ends before %d", topic, next)
	return 0
}

// Followers begin where they want, on any node, and see each message once and in order.
func TestFollowersBeginAnywhere(t *testing.T) {
	w := newWorld(t)
	a, b := w.join(t, "a", nil), w.observe(t)
	const all = 700 // more than a page
	for i := 1; i <= all; i += 70 {
		say(t, a, "room.1", i, i+69)
		say(t, a, fmt.Sprint("other.", i), 1, 30)
	}
	for _, n := range []int{1, 2, 50, 300, all - 1, all, 5000} {
		hears(t, b, "room.1", cluster.Last(n), max(all-n, 0)+1, all)
	}
	seq := hears(t, b, "room.1", cluster.Since(0), 1, 400)
	hears(t, a, "room.1", cluster.Since(seq), 401, all)
	hears(t, b, "room.1", cluster.Since(seq), 401, all)

	// A follower that is there gets what comes, of all kinds or of one.
	kinds := make(chan string)
	go func() {
		for m, err := range cluster.Follow[cluster.Raw](bounded(t), b, "room.1", cluster.Last(1)) {
			kinds <- fmt.Sprint(m.Body.Name, " ", string(m.Body.Data), " ", m.From, " ", err)
			if m.Body.Name == "chat.left" {
				return
			}
		}
	}()
	if is := receive(t, kinds, "the last message"); is != `chat.line {"N":700} a <nil>` {
		t.Error(is)
	}
	if err := a.Send(bounded(t), cluster.Topic("room.1"), left{"ann"}); err != nil {
		t.Fatal(err)
	}
	if is := receive(t, kinds, "the next message"); is != `chat.left {"Who":"ann"} a <nil>` {
		t.Error(is)
	}
	say(t, a, "room.1", all+1, all+1)
	hears(t, b, "room.1", cluster.Last(3), all-1, all+1)
}

// Read ends after everything that was stored before, also on a node that has not heard of the last message yet.
func TestReadEndsWithTheLastMessage(t *testing.T) {
	w := newWorld(t)
	a, b := w.join(t, "a", nil), w.observe(t)
	read := func(n *cluster.Node, from cluster.Start) (all []int) {
		for m, err := range cluster.Read[chat](bounded(t), n, "room.1", from) {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, m.Body.N)
		}
		return all
	}
	if got := read(b, cluster.Since(0)); got != nil {
		t.Errorf("a topic without messages has %v", got)
	}
	following, end := context.WithCancel(t.Context())
	var follow sync.WaitGroup
	follow.Go(func() { // so that the node keeps the topic in memory
		for _, err := range cluster.Follow[chat](following, b, "room.1", cluster.Last(0)) {
			if err != nil {
				t.Error(err)
			}
		}
	})
	defer follow.Wait()
	defer end()
	var want []int
	for i := range 600 { // more than a page
		say(t, a, "room.1", i, i)
		want = append(want, i)
		if got := read(b, cluster.Last(3)); !slices.Equal(got, want[max(0, i-2):]) {
			t.Fatalf("the last three after %d are %v", i, got)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, err := range cluster.Read[chat](ctx, b, "room.1", cluster.Since(0)) {
		last = err
		cancel()
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("a read that was canceled ends with %v", last)
	}
	for _, n := range []*cluster.Node{a, b} {
		if got := read(n, cluster.Since(0)); !slices.Equal(got, want) {
			t.Errorf("%d messages, want %d: %v", len(got), len(want), got)
		}
	}
}

// A batch is stored in its order, and a repeated one only once.
func TestBatchForATopic(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	batch := make([]cluster.Message, 100)
	for i := range batch {
		batch[i] = chat{i + 1}
	}
	if err := n.SendBatch(bounded(t), cluster.Topic("room"), batch, cluster.ID("b")); err != nil {
		t.Fatal(err)
	}
	if err := n.SendBatch(bounded(t), cluster.Topic("room"), batch, cluster.ID("b")); !errors.Is(err, cluster.ErrDuplicate) {
		t.Error(err)
	}
	say(t, n, "room", 101, 101)
	hears(t, n, "room", cluster.Since(0), 1, 101)
}

// A name is any text, such as one that a user has typed, and names that look alike are different topics.
func TestNamesOfTopics(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	names := []string{"Ann Smith", "ann@example.com", "a..b", "*", "a.>", "Café №1", ">"}
	for i, name := range names {
		say(t, n, name, i, i)
	}
	for i, name := range names {
		hears(t, n, name, cluster.Since(0), i, i)
	}
}

// What a topic cannot do is refused, and the error says why.
func TestTopicErrors(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	for _, name := range []string{"", strings.Repeat("long", 300)} {
		if err := n.Send(bounded(t), cluster.Topic(name), chat{}); !errors.Is(err, cluster.ErrNotDelivered) || !strings.Contains(err.Error(), "name of the topic") {
			t.Errorf("send to %q: %v", name, err)
		}
		for _, err := range cluster.Follow[chat](bounded(t), n, name, cluster.Last(1)) {
			if err == nil || !strings.Contains(err.Error(), "name of the topic") {
				t.Errorf("follow %q: %v", name, err)
			}
		}
	}
	for _, option := range []cluster.SendOption{cluster.After(time.Second), cluster.At(time.Now()), cluster.AtMostOnce()} {
		if err := n.Send(bounded(t), cluster.Topic("room"), chat{}, option); !errors.Is(err, cluster.ErrNotDelivered) {
			t.Error(err)
		}
	}
	if err := n.Send(bounded(t), cluster.Topic("room"), cluster.Raw{Name: "chat.line", Data: []byte("{")}); err != nil {
		t.Fatal(err)
	}
	say(t, n, "room", 1, 1)
	bad := 0
	for m, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Since(0)) {
		if err == nil {
			if m.Body.N != 1 || bad != 1 {
				t.Errorf("%+v after %d errors", m, bad)
			}
			break
		}
		bad++
	}

	// The end of a node ends its followers.
	ended := make(chan error, 1)
	go func() {
		for m, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Last(1)) {
			if ended <- err; m != nil {
				_ = n.Close()
			}
		}
		close(ended)
	}()
	if err := receive(t, ended, "the last message"); err != nil {
		t.Error(err)
	}
	if err := receive(t, ended, "the end"); !errors.Is(err, cluster.ErrClosed) {
		t.Error(err)
	}
	if err, more := <-ended; more {
		t.Error(err)
	}
	for _, err := range cluster.Follow[chat](bounded(t), w.node(t, "new", nil), "room", cluster.Last(1)) {
		if !errors.Is(err, cluster.ErrNotJoined) {
			t.Error(err)
		}
	}
}

// The stream of topics exists as soon as someone uses one, also if many nodes do so at once. Someone may delete it.
func TestFirstTopicCreatesTheStream(t *testing.T) {
	w := newWorld(t)
	nodes := make([]*cluster.Node, 8)
	var joining sync.WaitGroup
	for i := range nodes {
		nodes[i] = w.node(t, fmt.Sprint("n", i), nil)
		joining.Go(func() {
			if err := nodes[i].Join(bounded(t)); err != nil {
				t.Error(err)
			}
		})
	}
	joining.Wait()
	js, name := w.jetstream(t), "catga_"+w.cluster+"_TOPICS"
	if _, err := js.Stream(bounded(t), name); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Fatalf("before the first topic: %v", err)
	}
	careful := joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: "careful", NoProvision: true}, nil))
	if err := careful.Send(bounded(t), cluster.Topic("room"), chat{}); !errors.Is(err, cluster.ErrMissing) || !errors.Is(err, cluster.ErrNotDelivered) || !strings.Contains(err.Error(), name+": create it") {
		t.Error(err)
	}
	for _, err := range cluster.Follow[chat](bounded(t), careful, "room", cluster.Last(1)) {
		if !errors.Is(err, cluster.ErrMissing) {
			t.Error(err)
		}
	}

	var using sync.WaitGroup
	for i, n := range nodes {
		using.Go(func() {
			if i%2 == 0 {
				if err := n.Send(bounded(t), cluster.Topic("room"), chat{i}); err != nil {
					t.Error(err)
				}
				return
			}
			seen := 0
			for _, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Since(0)) {
				if err != nil {
					t.Error(err)
				}
				if seen++; seen == len(nodes)/2 {
					return
				}
			}
		})
	}
	using.Wait()
	work, err := js.Stream(bounded(t), "catga_"+w.cluster+"_WORK")
	if err != nil {
		t.Fatal(err)
	}
	topics, err := js.Stream(bounded(t), name)
	if err != nil {
		t.Fatal(err)
	}
	if have, want := topics.CachedInfo().Config.Replicas, work.CachedInfo().Config.Replicas; have != want {
		t.Errorf("%d replicas, other streams have %d", have, want)
	}

	if err := js.DeleteStream(bounded(t), name); err != nil {
		t.Fatal(err)
	}
	say(t, nodes[0], "room", 1, 2)
	hears(t, nodes[1], "room", cluster.Since(0), 1, 2)
}

// Who was away for longer than a topic keeps its messages is told so, once. Who was there is not, also if the last
// message that it has seen has expired.
func TestRemovedMessages(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	say(t, n, "room", 1, 1)
	js := w.jetstream(t)
	stream, err := js.Stream(bounded(t), "catga_"+w.cluster+"_TOPICS")
	if err != nil {
		t.Fatal(err)
	}
	cfg := stream.CachedInfo().Config
	edit := func(change func(*jetstream.StreamConfig)) {
		changed := cfg
		change(&changed)
		if _, err := js.UpdateStream(bounded(t), changed); err != nil {
			t.Fatal(err)
		}
	}

	seen := make(chan string, 10)
	go func() {
		for m, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Since(0)) {
			if err != nil {
				seen <- err.Error()
				return
			}
			if seen <- fmt.Sprint(m.Body.N); m.Body.N == 3 {
				return
			}
		}
	}()
	if is := receive(t, seen, "the first message"); is != "1" {
		t.Fatal(is)
	}
	edit(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = 100*time.Millisecond, 100*time.Millisecond })
	natstest.Eventually(t, "the message has expired", func() bool {
		i, err := stream.Info(bounded(t))
		return err == nil && i.State.Msgs == 0
	})
	edit(func(c *jetstream.StreamConfig) { c.RePublish = nil }) // as if a server had failed at that moment
	say(t, n, "room", 2, 2)
	if is := receive(t, seen, "a message that was not republished"); is != "2" {
		t.Error(is)
	}
	edit(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 5 })
	say(t, n, "room", 3, 3)
	if is := receive(t, seen, "a message that was republished"); is != "3" {
		t.Error(is)
	}

	first := hears(t, n, "room", cluster.Since(0), 2, 2)
	say(t, n, "room", 4, 20)
	for _, f := range []*cluster.Node{n, w.observe(t)} { // one has messages in memory, the other one reads them
		var got []string
		for m, err := range cluster.Follow[chat](bounded(t), f, "room", cluster.Since(first)) {
			if errors.Is(err, cluster.ErrRemoved) {
				got = append(got, "removed")
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, fmt.Sprint(m.Body.N)); m.Body.N == 20 {
				break
			}
		}
		if want := []string{"removed", "16", "17", "18", "19", "20"}; !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
}

// If a permission for topics is missing, the error names it.
func TestPermissionsForTopics(t *testing.T) {
	t.Parallel()
	needed := []string{"$JS.API.DIRECT.GET.catga_shop_TOPICS", "$JS.API.STREAM.MSG.GET.catga_shop_TOPICS", "catga.shop.live.>"}
	srv, _ := startWithout(t, needed)
	for i := range len(needed) + 1 {
		n, _ := shopNode(t, srv, fmt.Sprint("u", i), nil)
		if err := n.Join(bounded(t)); err != nil {
			t.Fatal(err)
		}
		say(t, n, "room", i+1, i+1)
		if i == 0 {
			hears(t, n, "room", cluster.Last(1), 1, 1)
			_ = n.Close()
			continue
		}
		for m, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Last(2)) {
			if !errors.Is(err, cluster.ErrDenied) || !strings.Contains(err.Error(), strings.TrimSuffix(needed[i-1], ">")) {
				t.Errorf("without %s: %+v, %v", needed[i-1], m, err)
				break
			}
		}
		_ = n.Close()
	}
}

// A thousand followers on a node need no consumer, and one that does nothing holds up nobody.
func TestThousandFollowers(t *testing.T) {
	w := newWorld(t)
	sender, n := w.join(t, "sender", nil), w.join(t, "n", nil)
	const followers, topics, messages = 1000, 20, 1500 // more than a node keeps in memory
	ctx, cancel := context.WithCancel(bounded(t))
	defer cancel()
	hold, release := context.WithCancel(ctx)
	defer release()
	topic := func(i int) string { return fmt.Sprint("room.", i%topics) }
	for i := range topics {
		say(t, sender, topic(i), 1, 1)
	}
	var all, begun, quick sync.WaitGroup
	for i := range followers {
		begun.Add(1)
		if i >= topics {
			quick.Add(1)
		}
		all.Go(func() {
			begins := sync.OnceFunc(begun.Done)
			defer begins()
			if i >= topics {
				defer quick.Done()
			}
			next := 1
			for m, err := range cluster.Follow[chat](ctx, n, topic(i), cluster.Last(1)) {
				if err != nil || m.Body.N != next {
					t.Errorf("follower %d: %+v, %v, want %d", i, m, err, next)
					return
				}
				if next == 1 {
					begins()
					if i < topics {
						<-hold.Done() // the slow one of each topic
					}
				}
				if next == messages || i%topics > 0 && next == 20 {
					break
				}
				next++
			}
		})
	}
	begun.Wait()
	stream, err := w.jetstream(t).Stream(bounded(t), "catga_"+w.cluster+"_TOPICS")
	if err != nil {
		t.Fatal(err)
	}
	if n := stream.CachedInfo().State.Consumers; n != 0 {
		t.Errorf("%d consumers", n)
	}
	for i := range topics {
		say(t, sender, topic(i), 2, 20)
	}
	say(t, sender, topic(0), 21, messages)
	quick.Wait()
	release()
	all.Wait()
}
