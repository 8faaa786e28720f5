//go:build long

package loss_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
)

const topics, senders = 4, 6

// line is a message. The one without a text is the last one of its topic.
type line struct{ Text string }

func (line) Kind() string { return "line" }

// seen is a message as it is stored, or as a follower has seen it.
type seen struct {
	seq  uint64
	text string
}

// startTopics sends to topics, and follows them through each server.
func startTopics(ctx context.Context, w *world, active func() bool) (verify func()) {
	nodes := make([]*cluster.Node, 3)
	for i := range nodes {
		nodes[i] = w.newClient(fmt.Sprint("chat-", i), i, (*cluster.Node).Join)
	}
	keepAll(ctx, w.t, nodes[0])

	var following sync.WaitGroup
	w.t.Cleanup(following.Wait)
	followers := make([][]seen, 5*topics)
	for i := range followers {
		f := follower{node: nodes[i/topics%len(nodes)], topic: topic(i % topics), slow: i/topics == 3, restless: i/topics == 4}
		following.Go(func() { followers[i] = f.run(ctx, w.t) })
	}
	sent := make([][]string, senders)
	for i := range senders {
		w.clients.Go(func() { sent[i] = sendLines(ctx, w.t, nodes[i%len(nodes)], fmt.Sprint("sender ", i), active) })
	}
	return func() {
		for i := range topics {
			w.must(nodes[0].Send(ctx, cluster.Topic(topic(i)), line{}))
		}
		following.Wait()
		checkTopics(ctx, w, nodes[0].Conn(), slices.Concat(sent...), followers)
	}
}

// checkTopics checks that each follower has seen exactly the stored messages in their order, that they include every
// confirmed send, and that none is stored twice.
func checkTopics(ctx context.Context, w *world, nc *nats.Conn, sent []string, followers [][]seen) {
	t := w.t
	times := map[string]int{}
	stored := make([][]seen, topics)
	for i := range stored {
		stored[i] = readTopic(ctx, t, nc, topic(i))
		for _, m := range stored[i] {
			if times[m.text]++; times[m.text] > 1 && m.text != "" {
				natstest.Violationf(t, "%s is stored %d times", m.text, times[m.text])
			}
		}
	}
	for _, text := range sent {
		if times[text] == 0 {
			natstest.Violationf(t, "%s is not stored", text)
		}
	}
	for i, got := range followers {
		want, at := stored[i%topics], 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		if !slices.Equal(got, want) {
			natstest.Violationf(t, "follower %d has seen %d messages of %d; from number %d on %v, stored are %v", i, len(got), len(want), at, got[at:min(at+3, len(got))], want[at:min(at+3, len(want))])
		}
	}
	w.logf("topics: %d messages", len(times))
}

func topic(i int) string { return fmt.Sprint("room.", i) }

// keepAll lets topics keep all messages, so that all can be compared in the end.
func keepAll(ctx context.Context, t *testing.T, n *cluster.Node) {
	t.Helper()
	for _, err := range cluster.Read[line](ctx, n, topic(0), cluster.Last(0)) { // creates the stream
		if err != nil {
			t.Fatal(err)
		}
	}
	js, err := jetstream.New(n.Conn())
	if err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the stream is larger", func() bool {
		s, err := js.Stream(ctx, "catga_shop_TOPICS")
		if err != nil {
			return false
		}
		c := s.CachedInfo().Config
		c.MaxMsgsPerSubject = -1
		_, err = js.UpdateStream(ctx, c)
		return err == nil
	})
}

// follower sees a topic from its beginning to its end. A restless one leaves again and again, and comes back.
type follower struct {
	node           *cluster.Node
	topic          string
	slow, restless bool
}

func (f follower) run(ctx context.Context, t *testing.T) (all []seen) {
	for since := uint64(0); ctx.Err() == nil; {
		for m, err := range cluster.Follow[line](ctx, f.node, f.topic, cluster.Since(since)) {
			if err != nil {
				t.Errorf("%s after %d: %v", f.topic, since, err)
				return all
			}
			all, since = append(all, seen{m.Seq, m.Body.Text}), m.Seq
			if m.Body.Text == "" {
				return all
			}
			if f.slow && rand.IntN(100) == 0 {
				time.Sleep(time.Duration(rand.IntN(2000)) * time.Millisecond) // This simulates a slow follower.
			}
			if f.restless && rand.IntN(20) == 0 {
				break
			}
		}
	}
	t.Errorf("%s does not end", f.topic)
	return all
}

// sendLines sends messages to all topics, and returns those that are stored for sure.
func sendLines(ctx context.Context, t *testing.T, n *cluster.Node, name string, active func() bool) (stored []string) {
	for i := 0; active(); i++ {
		time.Sleep(rand.N(20 * time.Millisecond)) // This paces the load.
		m := line{fmt.Sprint(name, " ", i)}
		err := n.Send(ctx, cluster.Topic(topic(rand.IntN(topics))), m)
		switch {
		case err == nil:
			stored = append(stored, m.Text)
		case !errors.Is(err, cluster.ErrNotDelivered) && !errors.Is(err, cluster.ErrUnknown):
			t.Error(err)
		}
	}
	return stored
}

// readTopic returns the stored messages of a topic.
func readTopic(ctx context.Context, t *testing.T, nc *nats.Conn, topic string) (all []seen) {
	t.Helper()
	for from := uint64(1); ; {
		m, ok, err := read.Get(ctx, nc, "catga_shop_TOPICS", read.Query{Seq: from, NextBySubj: "catga.shop.topic." + topic})
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return all
		}
		var is line
		if err := cluster.JSON.Unmarshal(m.Data, &is); err != nil {
			t.Fatal(err)
		}
		all, from = append(all, seen{m.Seq, is.Text}), m.Seq+1
	}
}
