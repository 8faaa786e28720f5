//go:build long

package faults_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// queues is how many kinds there are, and how many consumers. Each has its own leader.
const queues = 12

// One of three NATS servers stands still for seven seconds, and the others take over
// its streams and consumers. When it goes on, messages are sent to twelve kinds that
// one node handles. A program that uses only nats.go does the same with twelve
// consumers. Pull requests were lost, but the node finds that out as soon as the
// program does.
func TestPullRequestsAreLostWithTheirServer(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	var ran, plainRan runs
	send := sendToKinds(t, servers[0].URL(), &ran)
	sendPlain := sendToConsumers(t, servers[0].URL(), &plainRan)
	ours, plain := 0, 0
	for round := range *rounds {
		s := servers[2-round%2]
		s.Pause()
		pass(7 * time.Second)
		s.Resume()
		var both sync.WaitGroup
		both.Go(func() { ours += slowQueues(round, send, &ran) })
		both.Go(func() { plain += slowQueues(round, sendPlain, &plainRan) })
		both.Wait()
	}
	t.Logf("stored messages waited for long in %d of %d queues, in %d with nats.go alone", ours, *rounds*queues, plain)
	if ours > 2*plain+2 {
		t.Error("they did so more often than with nats.go alone")
	}
}

// sender sends a message with that id and returns when it is stored.
type sender func(queue int, id string) error

// slowQueues uses all queues for three seconds. It returns in how many of them a
// message was not stored in time or not handled within six seconds.
func slowQueues(round int, send sender, ran *runs) int {
	var count atomic.Int32
	var all sync.WaitGroup
	for q := range queues {
		all.Go(func() {
			for i := range 15 {
				id := fmt.Sprintf("%d-%d-%d", round, q, i)
				if send(q, id) != nil || !within(6*time.Second, func() bool { return ran.of(id) > 0 }) {
					count.Add(1)
					return
				}
				pass(200 * time.Millisecond)
			}
		})
	}
	all.Wait()
	return int(count.Load())
}

// sendToKinds makes a node that handles one kind of message for each queue.
func sendToKinds(t *testing.T, url string, ran *runs) sender {
	t.Helper()
	worker := newNode(t, dial(t, url), "worker", nil)
	for q := range queues {
		worker.HandleRaw(fmt.Sprint("kind-", q), func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			ran.add(string(m.Body.Data))
			return cluster.Raw{}, nil
		})
	}
	must(t, worker.Join(t.Context()))
	node := join(t, url, "sender", nil)
	awaitAll(t, node, worker)
	return func(q int, id string) error {
		return node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: fmt.Sprint("kind-", q), Data: []byte(id)})
	}
}

// sendToConsumers makes a stream with one consumer for each queue.
func sendToConsumers(t *testing.T, url string, ran *runs) sender {
	t.Helper()
	js, err := jetstream.New(dial(t, url))
	must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "PLAIN", Subjects: []string{"plain.*"}, Retention: jetstream.WorkQueuePolicy, Replicas: 3,
	})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { stop(); wg.Wait() })
	for q := range queues {
		consumer, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{
			Durable: fmt.Sprint("queue-", q), FilterSubject: fmt.Sprint("plain.", q), AckPolicy: jetstream.AckExplicitPolicy,
		})
		must(t, err)
		wg.Go(func() {
			for ; ctx.Err() == nil; pass(10 * time.Millisecond) {
				batch, err := consumer.Fetch(16, jetstream.FetchMaxWait(500*time.Millisecond))
				if err != nil {
					continue
				}
				for m := range batch.Messages() {
					ran.add(string(m.Data()))
					_ = m.Ack()
				}
			}
		})
	}
	return func(q int, id string) error {
		_, err := js.Publish(t.Context(), fmt.Sprint("plain.", q), []byte(id), jetstream.WithRetryAttempts(100))
		return err
	}
}
