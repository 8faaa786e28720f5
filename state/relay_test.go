package state_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// countReceived returns how many messages with a text a subscription has received.
func countReceived(sub *nats.Subscription, text string) (n int) {
	for m, err := sub.NextMsg(0); err == nil; m, err = sub.NextMsg(0) {
		if strings.Contains(string(m.Data), text) {
			n++
		}
	}
	return n
}

// The test counts publishes, because deduplication would hide a repetition from the handler.
func TestRelayRepeatsNothingWhenItLeaves(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		first := openShop(t, c.Node("first", nil))
		first.mustAdd("k", first.send(cluster.Any(), "elects the relay"))
		c.Settle()
		s := openShop(t, worker)
		published := must(worker.Conn().SubscribeSync(must(worker.Pack(t.Context(), cluster.Any(), receipt{}))[0].Subject))

		c.SetLatency(5 * time.Millisecond)
		var leaving sync.WaitGroup
		const count = 50
		for i := range count {
			if i == 5 {
				leaving.Go(func() { must(0, first.node.Leave(t.Context())) })
			}
			s.mustAdd("k", s.send(cluster.Any(), "paid"))
		}
		leaving.Wait()
		c.Settle()

		if got := countReceived(published, "paid"); got != count {
			t.Errorf("the relays have published %d messages, want %d", got, count)
		}
	})
}

func TestUnsendableMessageStaysAndBlocksNothing(t *testing.T) {
	runWithWorker(t, func(t *testing.T, c *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		large := s.send(cluster.Key("k"), strings.Repeat("x", 20_000))
		s.editStream(wire.Cluster(worker.Cluster()).Stream(wire.Keys), func(c *jetstream.StreamConfig) { c.MaxMsgSize = 10_000 })

		s.mustAdd("k", large, s.send(cluster.Key("k"), "first"))
		time.Sleep(5 * time.Second) // The relay passes the row several times.
		s.mustAdd("k", s.send(cluster.Key("k"), "second"))
		time.Sleep(5 * time.Second) // The relay passes it again.

		if got, want := listReceipts(c), []string{"first", "second"}; !slices.Equal(got, want) || s.countRows() != 1 {
			t.Errorf("the handler got %.20v and %d rows are left, want %v and one row", got, s.countRows(), want)
		}
	})
}

func TestDeletedRowsCauseNoScanOfAWatcher(t *testing.T) {
	runWithWorker(t, func(t *testing.T, _ *clustertest.Cluster, worker *cluster.Node) {
		s := openShop(t, worker)
		must(s.Update(t.Context(), "old", func(n *int) error { *n = 31415926535; return nil }))
		ctx, cancel := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel()
		watching.Go(func() {
			for _, err := range s.WatchPrefix(ctx, "") {
				must(0, err)
			}
		})
		natsio.Sleep(ctx, time.Second)

		replies := must(worker.Conn().SubscribeSync("_INBOX.>"))
		accept := s.refuseKeyed() // The watcher gets the time to read the row.
		s.mustAdd("k", s.send(cluster.Key("k"), "paid"))
		natsio.Sleep(ctx, 3*time.Second)
		accept()
		natsio.Sleep(ctx, 10*time.Second)

		if scans := countReceived(replies, "31415926535"); scans > 0 || s.countRows() > 0 {
			t.Errorf("got %d more reads of the old value and %d rows, want none", scans, s.countRows())
		}
	})
}

func TestSendFailsWithoutThePermissionToDelete(t *testing.T) {
	natstest.Scenario(t)
	ctx := t.Context()
	cfg := cluster.Config{Cluster: "shop", Sends: []cluster.Message{receipt{}}}
	grants := must(cluster.Permissions(cfg, "shop"))
	missing := access.DeleteMessage(wire.Cluster("shop").StateBucket("shop").Stream())
	publish := slices.DeleteFunc(grants.Publish, func(subject string) bool { return subject == missing })

	user := embedded.User{Name: "node", Password: "secret", Publish: publish, Subscribe: grants.Subscribe, Responses: grants.Responses}
	srv := must(embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0", Users: []embedded.User{user}}))
	defer srv.Close()
	node := must(cluster.New(natstest.Dial(t, srv.ClientURL(), nats.UserInfo(user.Name, user.Password)), cfg))
	defer node.Close()
	must(0, node.Join(ctx))

	s := openShop(t, node)
	err := s.add("k", s.send(cluster.Any(), "paid"))
	if !errors.Is(err, cluster.ErrDenied) || !strings.Contains(fmt.Sprint(err), missing) {
		t.Errorf("Update() = %v, want ErrDenied for %s", err, missing)
	}
	if all := must(s.All(ctx)); len(all) > 0 {
		t.Errorf("the store has %v, want nothing", all)
	}
}
