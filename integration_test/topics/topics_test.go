//go:build long

package topics_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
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

// Whatever NATS servers do, each follower sees exactly what is stored, in that order. What a sender knows to be stored is
// there, and nothing is there twice.
func TestFollowersSeeWhatIsStored(t *testing.T) {
	c := natstest.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), *lasts+4*time.Minute)
	defer cancel()
	nodes := make([]*cluster.Node, 3)
	for i := range nodes {
		nodes[i] = join(t, c, i)
	}

	keepAll(ctx, t, nodes[0])

	var following, sending sync.WaitGroup
	followers := make([][]seen, 5*topics)
	for i := range followers {
		f := follower{node: nodes[i/topics%len(nodes)], topic: topic(i % topics), slow: i/topics == 3, restless: i/topics == 4}
		following.Go(func() { followers[i] = f.run(ctx, t) })
	}
	stop := make(chan struct{})
	sent := make([][]string, senders)
	for i := range senders {
		sending.Go(func() { sent[i] = send(ctx, t, nodes[i%len(nodes)], fmt.Sprint("sender ", i), stop) })
	}
	fail(t, c)
	close(stop)
	sending.Wait()
	for i := range topics {
		if err := nodes[0].Send(ctx, cluster.Topic(topic(i)), line{}); err != nil {
			t.Fatal(err)
		}
	}
	following.Wait()

	times := map[string]int{}
	stored := make([][]seen, topics)
	for i := range stored {
		stored[i] = readTopic(ctx, t, nodes[0].Conn(), topic(i))
		for _, m := range stored[i] {
			if times[m.text]++; times[m.text] > 1 && m.text != "" {
				natstest.Violationf(t, "%s is stored %d times", m.text, times[m.text])
			}
		}
	}
	for _, text := range slices.Concat(sent...) {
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
	t.Logf("%d messages", len(times))
}

func topic(i int) string { return fmt.Sprint("room.", i) }

// join makes a node that prefers one of the servers.
func join(t *testing.T, c *natstest.Cluster, i int) *cluster.Node {
	t.Helper()
	urls := strings.Split(c.URL(), ",")
	nc, err := cluster.Dial(t.Context(), strings.Join(slices.Concat(urls[i:], urls[:i]), ","), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: fmt.Sprint("n", i)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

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
		s, err := js.Stream(ctx, "catga_test_TOPICS")
		if err != nil {
			return false
		}
		c := s.CachedInfo().Config
		c.MaxMsgsPerSubject = -1
		_, err = js.UpdateStream(ctx, c)
		return err == nil
	})
}

// fail kills or suspends one server after the other.
func fail(t *testing.T, c *natstest.Cluster) {
	random := rand.New(rand.NewPCG(natstest.Seed(), 0))
	upTo := func(most time.Duration) { time.Sleep(time.Duration(random.Int64N(int64(most)))) } // Faults occur at random times.
	kills, stops := 0, 0
	for end := time.Now().Add(*lasts); time.Now().Before(end); {
		s := c.Servers[random.IntN(len(c.Servers))]
		if random.IntN(3) == 0 {
			stops++
			s.Pause()
			upTo(4 * time.Second)
			s.Resume()
		} else {
			kills++
			s.Kill()
			upTo(3 * time.Second)
			s.Restart(t)
		}
		upTo(5 * time.Second)
	}
	t.Logf("%d kills, %d stops", kills, stops)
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

// send sends messages to all topics, and returns those that are stored for sure.
func send(ctx context.Context, t *testing.T, n *cluster.Node, name string, stop <-chan struct{}) (stored []string) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return stored
		case <-time.After(time.Duration(rand.IntN(20)) * time.Millisecond):
		}
		m := line{fmt.Sprint(name, " ", i)}
		err := n.Send(ctx, cluster.Topic(topic(rand.IntN(topics))), m)
		switch {
		case err == nil:
			stored = append(stored, m.Text)
		case !errors.Is(err, cluster.ErrNotDelivered) && !errors.Is(err, cluster.ErrUnknown):
			t.Error(err)
		}
	}
}

// readTopic returns the stored messages of a topic.
func readTopic(ctx context.Context, t *testing.T, nc *nats.Conn, topic string) (all []seen) {
	t.Helper()
	for from := uint64(1); ; {
		m, ok, err := read.Get(ctx, nc, "catga_test_TOPICS", read.Query{Seq: from, NextBySubj: "catga.test.topic." + topic})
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
