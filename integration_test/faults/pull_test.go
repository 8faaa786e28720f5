//go:build long

package faults_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// queues is how many kinds there are. The consumer of each has its own leader.
	queues = 12
	// resumeLimit is twice the time in which a node notices a lost pull request, and less than the ack deadline after
	// which NATS would deliver a lost message by itself.
	resumeLimit = 10 * time.Second
)

// One of three NATS servers stalls for seven seconds, and the others take over its streams and consumers. When it
// continues, messages are sent to twelve kinds that one node handles. Pull requests were lost, but the node finds that out
// soon. The return of the server can cause further elections, whose random duration does not count.
func TestPullRequestsAreLostWithTheirServer(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	var ran runs
	sender := startKinds(t, servers[0].URL(), &ran)
	js, err := jetstream.New(sender.Conn())
	must(t, err)
	for round := range *rounds {
		s := servers[2-round%2]
		s.Pause()
		pass(7 * time.Second)
		s.Resume()
		var all sync.WaitGroup
		for q := range queues {
			all.Go(func() {
				for i := range 15 {
					id := fmt.Sprintf("%d-%d-%d", round, q, i)
					if err := deliverSoon(t.Context(), sender, js, fmt.Sprint("kind-", q), id, &ran); err != nil {
						t.Errorf("message %s: %v", id, err)
						return
					}
					pass(200 * time.Millisecond)
				}
			})
		}
		all.Wait()
	}
	// Without this, a measurement that always returns 0 would excuse every delay for two minutes.
	if !within(time.Minute, func() bool { return timeSinceElection(t.Context(), js, "kind-0") > 0 }) {
		t.Error("NATS does not report since when the queue has had its leaders")
	}
}

// deliverSoon sends a message, and fails if it is not handled although it has been stored, and its queue has had the same
// leaders, for resumeLimit.
func deliverSoon(ctx context.Context, sender *cluster.Node, js jetstream.JetStream, kind, id string, ran *runs) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for sender.Send(ctx, cluster.Any(), cluster.Raw{Name: kind, Data: []byte(id)}, cluster.Unique(id)) != nil {
		if pass(100 * time.Millisecond); ctx.Err() != nil {
			return fmt.Errorf("it was not stored: %w", ctx.Err())
		}
	}
	for wait := resumeLimit; !within(wait, func() bool { return ran.of(id) > 0 }); wait = time.Second {
		if age := timeSinceElection(ctx, js, kind); ran.of(id) == 0 && (age > resumeLimit || ctx.Err() != nil) {
			return fmt.Errorf("it is still waiting %v after the last election", age)
		}
	}
	return nil
}

// timeSinceElection returns for how long both WORK and the consumer of a kind have had their leaders, or 0 if one has none.
func timeSinceElection(ctx context.Context, js jetstream.JetStream, kind string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	age := func(c *jetstream.ClusterInfo) time.Duration {
		if c == nil || c.LeaderSince == nil {
			return 0
		}
		return time.Since(*c.LeaderSince)
	}
	names := wire.Cluster(clusterName)
	stream, err := js.Stream(ctx, names.Stream(wire.Work))
	if err != nil {
		return 0
	}
	naming, err := wire.ParseNaming(stream.CachedInfo().Config.Metadata)
	if err != nil {
		return 0
	}
	consumer, err := stream.Consumer(ctx, naming.WorkConsumer(kind))
	if err != nil {
		return 0
	}
	return min(age(stream.CachedInfo().Cluster), age(consumer.CachedInfo().Cluster))
}

// startKinds starts a node that handles one kind for each queue, and returns another one that sends.
func startKinds(t *testing.T, url string, ran *runs) (sender *cluster.Node) {
	t.Helper()
	worker := newNode(t, dial(t, url), "worker", nil)
	for q := range queues {
		worker.HandleRaw(fmt.Sprint("kind-", q), func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			ran.add(string(m.Body.Data))
			return cluster.Raw{}, nil
		})
	}
	must(t, worker.Join(t.Context()))
	sender = join(t, url, "sender", nil)
	awaitAll(t, sender, worker)
	return sender
}
