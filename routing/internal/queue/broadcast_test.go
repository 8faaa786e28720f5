package queue_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// A broadcast is removed when every node that handles its kind has handled it. A node that handles only
// another kind, of which there are no messages, does not keep it.
func TestSweepBroadcasts(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	q := join(t, url, "a", a.kind())
	away := join(t, url, "b", b.kind())
	js := must(jetstream.New(natstest.Dial(t, url)))
	for i := range 300 { // more than one page
		must(js.CreateConsumer(t.Context(), "catga_test_FANOUT", jetstream.ConsumerConfig{
			Durable: fmt.Sprint("n:other", i), DeliverPolicy: jetstream.DeliverNewPolicy, FilterSubjects: []string{"catga.test.all.other"},
		}))
	}
	send(t, q, msgstore.All, "1")
	natstest.Eventually(t, "both handle the first one", func() bool { return a.len()+b.len() == 2 })
	if err := away.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	send(t, q, msgstore.All, "2")
	natstest.Eventually(t, "one handles the second one", func() bool { return a.len() == 2 })
	natstest.Eventually(t, "only the second one is left", func() bool {
		must(q.PurgeBroadcasts(t.Context()))
		left := must(stream(t, url, "FANOUT").Info(t.Context())).State
		return left.Msgs == 1
	})
	join(t, url, "b", b.kind())
	natstest.Eventually(t, "the node gets it when it is back", func() bool { return b.of("2") == 1 })
}

// Broadcasts that all nodes have handled leave room for new ones.
func TestBroadcastsOfManyTimesTheSizeOfTheirStream(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	q := start(t, url, config{Node: "a", Streams: provision.Options{MaxBytes: 1 << 20}}, a.kind())
	join(t, url, "b", b.kind())
	for i := range 50 {
		id := fmt.Sprint(i)
		if err := q.Send(t.Context(), msgstore.Message{To: msgstore.All, Kind: "k", Header: queue.Label(id), Data: make([]byte, 100_000)}); err != nil {
			t.Fatal(err)
		}
		natstest.Eventually(t, "both handle it", func() bool { return a.of(id) == 1 && b.of(id) == 1 })
	}
}
