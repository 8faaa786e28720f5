package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// A follower that begins while NATS is away goes on when it is back.
func TestFollowerThatBeginsWithoutNATS(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a, b := c.Node("a", nil), c.Node("b", nil)
		c.Cut("b")
		seen := make(chan string, 100)
		go func() {
			defer close(seen)
			for m, err := range cluster.Follow[chat](t.Context(), b, "room", cluster.Since(0)) {
				if err != nil {
					seen <- err.Error()
					continue
				}
				seen <- fmt.Sprint(m.Body.N)
				return
			}
		}()
		time.Sleep(20 * time.Second) // The outage outlasts the timeout for creating the stream.
		c.Heal("b")
		say(t, a, "room", 1, 1)
		var got []string
		for is := range seen {
			got = append(got, is)
		}
		if want := []string{"1"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

// A follower that was cut off learns that it has missed messages.
func TestFollowerThatWasCutOff(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a, b := c.Node("a", nil), c.Node("b", nil)
		say(t, a, "room", 1, 1)
		js, err := jetstream.New(a.Conn())
		if err != nil {
			t.Fatal(err)
		}
		stream, err := js.Stream(t.Context(), "catga_test_TOPICS")
		if err != nil {
			t.Fatal(err)
		}
		cfg := stream.CachedInfo().Config
		cfg.MaxMsgsPerSubject = 5
		if _, err := js.UpdateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		seen := make(chan string, 100)
		go func() {
			defer close(seen)
			for m, err := range cluster.Follow[chat](t.Context(), b, "room", cluster.Since(0)) {
				if errors.Is(err, cluster.ErrRemoved) {
					seen <- "removed"
					continue
				}
				if err != nil {
					seen <- err.Error()
					return
				}
				if seen <- fmt.Sprint(m.Body.N); m.Body.N == 20 {
					return
				}
			}
		}()
		if is := <-seen; is != "1" {
			t.Fatal(is)
		}
		c.Cut("b")
		time.Sleep(20 * time.Second) // The node must notice the outage.
		say(t, a, "room", 2, 20)
		c.Heal("b")
		var got []string
		for is := range seen {
			got = append(got, is)
		}
		if want := []string{"removed", "16", "17", "18", "19", "20"}; !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}

// Who begins to follow a topic has missed nothing, also if its messages have made room for those of others.
func TestNewFollowerOfAnEmptiedTopic(t *testing.T) {
	w := newWorld(t)
	n := madeRoom(t, w)
	say(t, n, "other", 1, 1)
	time.AfterFunc(time.Second, func() { _ = n.Send(t.Context(), cluster.Topic("room"), chat{2}) })
	hears(t, n, "room", cluster.Last(50), 2, 2)
}

// madeRoom returns a node with a follower of a topic whose messages were removed.
func madeRoom(t *testing.T, w *world) *cluster.Node {
	t.Helper()
	n := w.join(t, "n", nil)
	say(t, n, "room", 1, 1)
	there := make(chan int, 10)
	go func() {
		for m, err := range cluster.Follow[chat](bounded(t), n, "room", cluster.Last(1)) {
			if err != nil {
				return
			}
			there <- m.Body.N
		}
	}()
	receive(t, there, "the message")
	stream, err := w.jetstream(t).Stream(bounded(t), "catga_"+w.cluster+"_TOPICS")
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Purge(bounded(t)); err != nil {
		t.Fatal(err)
	}
	return n
}

// A loop over what is stored ends, also if it sends to the same topic.
func TestReadEndsWhileOthersSend(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", nil)
	say(t, n, "room", 1, 100)
	read := 0
	for _, err := range cluster.Read[chat](bounded(t), n, "room", cluster.Since(0)) {
		if err != nil {
			t.Fatal(err)
		}
		if read++; read > 1000 {
			t.Fatalf("it has read %d messages of 100", read)
		}
		say(t, n, "room", 1, 1)
	}
	if read != 100 {
		t.Errorf("it has read %d messages of 100", read)
	}
}

// A topic whose messages were removed has nothing to read, also on a node that has a follower there.
func TestReadOfAnEmptiedTopic(t *testing.T) {
	w := newWorld(t)
	n := madeRoom(t, w)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for m, err := range cluster.Read[chat](ctx, n, "room", cluster.Since(0)) {
		t.Errorf("%+v, %v", m, err)
	}
}

// Last means the last ones, also if they are large and others lie between them.
func TestLastOfLargeMessages(t *testing.T) {
	w := newWorldAlone(t)
	n := w.join(t, "n", nil)
	large := func(i int) {
		m := cluster.Raw{Name: "chat.line", Data: fmt.Appendf(nil, `{"N":%d,"Text":"%s"}`, i, strings.Repeat("x", 900_000))}
		if err := n.Send(bounded(t), cluster.Topic("room"), m); err != nil {
			t.Fatal(err)
		}
	}
	for i := 1; i <= 120; i++ {
		large(i)
	}
	say(t, n, "other", 1, 40)
	large(121)
	var got []int
	for m, err := range cluster.Read[chat](bounded(t), n, "room", cluster.Last(40)) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, m.Body.N)
	}
	if len(got) != 40 {
		t.Errorf("the last 40 are %d: %v", len(got), got)
	}
}

// A user who may not follow one topic can follow another one whose name begins like it.
func TestDeniedTopicBesideAnother(t *testing.T) {
	t.Parallel()
	srv := natstest.Start(t, natstest.ConfigText(`authorization { users: [{user: u, password: pw, permissions: { publish: ">", subscribe: { allow: ">", deny: "catga.test.live.room.secret" } }}] }`))
	nc := natstest.Dial(t, srv.URL(), nats.UserInfo("u", "pw"))
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	joined(t, n)
	say(t, n, "room", 1, 1)
	for _, err := range cluster.Follow[chat](bounded(t), n, "room.secret", cluster.Last(1)) {
		if !errors.Is(err, cluster.ErrDenied) {
			t.Error(err)
		}
	}
	hears(t, n, "room", cluster.Last(1), 1, 1)
}
