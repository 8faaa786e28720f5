package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// transcribeTopic returns the numbers that a follower yields, with "removed" for ErrRemoved.
func transcribeTopic(messages iter.Seq2[*cluster.Msg[chat], error]) string {
	var all []string
	for m, err := range messages {
		switch {
		case errors.Is(err, cluster.ErrRemoved):
			all = append(all, "removed")
		case err != nil:
			all = append(all, err.Error())
		default:
			all = append(all, fmt.Sprint(m.Body.N))
		}
	}
	return strings.Join(all, " ")
}

// followRoom follows the topic "room" in the background. The returned function stops it and returns its transcript.
func followRoom(t *testing.T, n *cluster.Node, from cluster.Start) (stop func() string) {
	ctx, cancel := context.WithCancel(t.Context())
	transcript := make(chan string, 1)
	go func() { transcript <- transcribeTopic(cluster.Follow[chat](ctx, n, "room", from)) }()
	time.Sleep(2 * time.Second) // The follower starts.
	return func() string {
		time.Sleep(10 * time.Second) // The follower catches up.
		cancel()
		return <-transcript
	}
}

func topicsStream(t *testing.T, n *cluster.Node) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), "catga_test_TOPICS")
	if err != nil {
		t.Fatal(err)
	}
	return js, stream
}

// A follower that resumes in a topic whose messages were all evicted is told so once.
func TestResumeInAnEmptiedTopic(t *testing.T) {
	for _, cached := range []bool{false, true} {
		clustertest.FakeTime(t, func(t *testing.T) {
			n := clustertest.New(t).Node("n", nil)
			say(t, n, "room", 1, 5)
			if cached { // Another follower makes the node remember the last message.
				defer followRoom(t, n, cluster.Last(0))()
			}
			_, stream := topicsStream(t, n)
			if err := stream.Purge(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := transcribeTopic(cluster.Read[chat](bounded(t), n, "room", cluster.Since(2))); got != "removed" {
				t.Errorf("cached %t: Read yields %q", cached, got)
			}
			silent := followRoom(t, n, cluster.Since(2))()
			stop := followRoom(t, n, cluster.Since(2))
			say(t, n, "room", 6, 6)
			if got := stop(); silent != "removed" || got != "removed 6" {
				t.Errorf("cached %t: Follow yields %q, and %q with a new message", cached, silent, got)
			}
		})
	}
}

// A restored stream reuses sequence numbers. Followers are told so, whether they return or have been following all along.
func TestFollowersOfAReplacedStream(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a, b := c.Node("a", nil), c.Node("b", nil)
		say(t, a, "room", 1, 5)
		stopLive := followRoom(t, a, cluster.Last(1))
		js, stream := topicsStream(t, a)
		cfg := stream.CachedInfo().Config
		if err := js.DeleteStream(t.Context(), cfg.Name); err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		say(t, a, "room", 6, 6)
		stopReturned := followRoom(t, b, cluster.Since(5))
		say(t, a, "room", 7, 7)
		if live, returned := stopLive(), stopReturned(); live != "5 removed 6 7" || returned != "removed 6 7" {
			t.Errorf("the live follower yields %q, and the one that returned %q", live, returned)
		}

		say(t, a, "other", 1, 5) // Other topics have used the follower's position in the meantime.
		if got := transcribeTopic(cluster.Read[chat](bounded(t), b, "room", cluster.Since(5))); got != "removed 6 7" {
			t.Errorf("Read yields %q", got)
		}
	})
}

func TestLastCountsOnlyItsKind(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n, other := c.Node("n", nil), c.Node("other", nil)
		defer followRoom(t, n, cluster.Last(0))() // This node has the messages in its cache.
		for i := 1; i <= 4; i++ {
			say(t, n, "room", i, i)
			for range 10 {
				if err := n.Send(t.Context(), cluster.Topic("room"), left{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		for last, want := range map[int]string{0: "", 1: "4", 3: "2 3 4", 4: "1 2 3 4", 1 << 30: "1 2 3 4"} {
			for _, n := range []*cluster.Node{n, other} {
				if got := transcribeTopic(cluster.Read[chat](bounded(t), n, "room", cluster.Last(last))); got != want {
					t.Errorf("%s: Last(%d) yields %q", n.ID(), last, got)
				}
			}
		}
	})
}

// The poll finds large messages that were not republished, and asks for a bounded number of bytes at a time.
func TestPollOfLargeMessages(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", nil)
		say(t, n, "other", 1, 1)
		js, stream := topicsStream(t, n)
		cfg := stream.CachedInfo().Config
		cfg.RePublish = nil
		if _, err := js.UpdateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		const topics = 5
		received := make(chan error, topics)
		for i := range topics {
			go func() {
				for _, err := range cluster.Follow[left](bounded(t), n, fmt.Sprint("room.", i), cluster.Since(0)) {
					received <- err
					return
				}
			}()
		}
		time.Sleep(time.Second) // The followers start.
		requests, err := n.Conn().SubscribeSync("$JS.API.DIRECT.GET." + cfg.Name)
		if err != nil {
			t.Fatal(err)
		}
		for i := range topics {
			if err := n.Send(t.Context(), cluster.Topic(fmt.Sprint("room.", i)), left{strings.Repeat("x", 600<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		for range topics {
			if err := receive(t, received, "a message"); err != nil {
				t.Error(err)
			}
		}
		m, err := requests.NextMsg(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		var poll struct {
			MaxBytes int `json:"max_bytes"`
		}
		if err := json.Unmarshal(m.Data, &poll); err != nil || poll.MaxBytes == 0 || poll.MaxBytes > 1<<20 {
			t.Errorf("%s, %v", m.Data, err)
		}
	})
}

func TestStatusOfABadTopicName(t *testing.T) {
	natstest.Scenario(t)
	n := clustertest.New(t).Node("n", nil)
	err := n.Send(t.Context(), cluster.Topic(""), chat{})
	if cluster.HTTPStatus(err) != http.StatusBadRequest {
		t.Error(cluster.HTTPStatus(err), err)
	}
}
