//go:build long

package deploys_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

const (
	deployCount  = 10
	maxDelay     = 5 * time.Second
	sendInterval = 50 * time.Millisecond // on each path
	// redeliveryTime outlasts the ack deadline of 15 s, after which NATS repeats an unconfirmed message.
	redeliveryTime = 20 * time.Second
)

// The nodes keep their IDs, as in a StatefulSet, so their mail and broadcasts must survive each restart.
var nodeIDs = []string{"n0", "n1", "n2", "n3", "n4"}

func TestRollingDeploysRepeatAndDelayNothing(t *testing.T) {
	url := natstest.StartCluster(t, 3).URL()
	sender := joinSender(t, url)
	book := newLedger(maxDelay)

	f := newFleet(t, book)
	for _, id := range nodeIDs {
		f.launch(serviceSpec{ID: id, URL: url})
	}
	f.awaitJoins()
	natstest.Eventually(t, "the sender sees all nodes", func() bool { return len(sender.Members()) == len(nodeIDs)+1 })

	stopLoad := startLoad(t, listPaths(sender, nodeIDs), sendInterval, book)
	defer stopLoad()

	for deploy := 1; deploy <= deployCount; deploy++ {
		time.Sleep(2 * napTime) // All processes get work, and jobs wake up.
		for _, id := range nodeIDs {
			f.replace(deploy, serviceSpec{ID: id, URL: url})
		}
	}

	stopLoad()
	time.Sleep(redeliveryTime) // No event says that a message will not run again.
	book.check(t)
}

func joinSender(t *testing.T, url string) *cluster.Node {
	t.Helper()
	nc, err := cluster.Dial(t.Context(), url)
	must(t, err)
	t.Cleanup(nc.Close)

	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: "sender"})
	must(t, err)
	t.Cleanup(func() { _ = n.Close() })

	must(t, n.Join(t.Context()))
	return n
}

// A path is one way to deliver messages.
type path struct {
	send      func(context.Context, item) error
	receivers func(item) []string // Each of these nodes runs the message. If it is nil, any one node does.
	sleep     time.Duration       // This part of the delay is intended.
}

func listPaths(n *cluster.Node, nodeIDs []string) map[string]path {
	js, _ := jetstream.New(n.Conn()) // Only options can make it fail.
	keyOf := func(i item) string { return fmt.Sprint("k", i.Seq%32) }
	oneNode := func(i item) []string { return []string{nodeIDs[i.Seq%len(nodeIDs)]} }
	allNodes := func(item) []string { return nodeIDs }

	return map[string]path{
		"queue of invoices":   {send: func(ctx context.Context, i item) error { return n.Send(ctx, cluster.Any(), invoice(i)) }},
		"queue of thumbnails": {send: func(ctx context.Context, i item) error { return n.Send(ctx, cluster.Any(), thumbnail(i)) }},
		"queue of webhooks":   {send: func(ctx context.Context, i item) error { return n.Send(ctx, cluster.Any(), webhook(i)) }},
		"mail": {receivers: oneNode, send: func(ctx context.Context, i item) error {
			return n.Send(ctx, cluster.To(oneNode(i)[0]), letter(i), cluster.AllowOffline())
		}},
		"broadcasts": {receivers: allNodes, send: func(ctx context.Context, i item) error {
			return n.Send(ctx, cluster.All(), invalidate(i))
		}},
		"keys":  {send: func(ctx context.Context, i item) error { return n.Send(ctx, cluster.Key(keyOf(i)), deposit(i)) }},
		"lanes": {send: func(ctx context.Context, i item) error { return n.Send(ctx, cluster.Lane(keyOf(i)), render(i)) }},
		"group": {send: func(ctx context.Context, i item) error { return n.Publish(ctx, paid(i), cluster.OrderingKey(keyOf(i))) }},
		"foreign stream": {send: func(ctx context.Context, i item) error {
			data, _ := json.Marshal(i) // An item has only a string and a number.
			return natsio.Retry(ctx, nil, func(ctx context.Context) error {
				_, err := js.Publish(ctx, "orders."+keyOf(i), data, jetstream.WithMsgID(fmt.Sprint(i.Seq)))
				return err
			})
		}},
		"jobs": {send: func(ctx context.Context, i item) error {
			return jobs.Start(ctx, n, fmt.Sprint("checkout-", i.Seq), cluster.Any(), checkout(i))
		}},
		"jobs that sleep": {sleep: napTime, send: func(ctx context.Context, i item) error {
			return jobs.Start(ctx, n, fmt.Sprint("reminder-", i.Seq), cluster.Any(), reminder(i))
		}},
	}
}

// startLoad sends on all paths until stop is called, which waits for the last sends.
func startLoad(t *testing.T, paths map[string]path, interval time.Duration, book *ledger) (stop func()) {
	loading, cancel := context.WithCancel(t.Context())
	var senders sync.WaitGroup

	for name, p := range paths {
		senders.Go(func() {
			tick := time.Tick(interval)
			for seq := 0; loading.Err() == nil; seq++ {
				if err := p.submit(t.Context(), item{name, seq}, book); err != nil {
					t.Errorf("%s: cannot send message %d: %v", name, seq, err)
				}
				<-tick
			}
		})
	}

	return func() {
		cancel()
		senders.Wait()
	}
}

// submit sends a message, and enters its deliveries in the ledger.
func (p path) submit(ctx context.Context, i item, book *ledger) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	due := time.Now().Add(p.sleep)
	if err := p.send(ctx, i); err != nil {
		return err
	}

	if p.receivers == nil {
		book.expect(delivery{item: i}, due)
		return nil
	}
	for _, node := range p.receivers(i) {
		book.expect(delivery{item: i, node: node}, due)
	}
	return nil
}
