//go:build long

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// manyKinds returns a node that handles ten kinds, and what it has handled.
func manyKinds(t *testing.T, nc *nats.Conn) (*cluster.Node, <-chan string) {
	t.Helper()
	// Some tests have many accounts on one server, whose disk may be small.
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "a", MaxBytes: 16 << 20})
	must(t, err)
	t.Cleanup(func() { _ = node.Close() })
	ran := make(chan string, 100)
	for i := range 10 {
		kind := fmt.Sprint("kind", i)
		node.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			ran <- kind
			return cluster.Raw{}, nil
		})
	}
	return node, ran
}

// An account of managed NATS accepts a number of subscriptions for each connection. Whatever it is, a node handles
// messages of all kinds, or Join says which limit to raise.
func TestAccountsWithFewSubscriptions(t *testing.T) {
	t.Parallel()
	limits := []int{1, 2, 3, 5, 8, 13, 21, 30, 38, 42, 45, 46, 47, 48, 49, 50, 51, 100}
	var accounts strings.Builder
	for _, n := range limits {
		fmt.Fprintf(&accounts, "A%d { jetstream: enabled, limits { max_subscriptions: %d }, users: [ { user: u%d, password: p } ] }\n", n, n, n)
	}
	server := natstest.Start(t, natstest.ConfigText("accounts {\n"+accounts.String()+"}"))
	for _, limit := range limits {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			node, ran := manyKinds(t, dial(t, server.URL(), nats.UserInfo(fmt.Sprint("u", limit), "p")))
			for range 2 { // the same error on the same connection
				err := node.Join(ctx)
				if err == nil {
					break
				}
				if !errors.Is(err, nats.ErrMaxSubscriptionsExceeded) || !strings.Contains(err.Error(), "raise max_subscriptions") || limit > 49 {
					t.Fatal(err)
				}
			}
			if node.Status().State == "" {
				return
			}
			want := map[string]bool{}
			for i := range 10 {
				kind := fmt.Sprint("kind", i)
				want[kind] = true
				must(t, node.Send(ctx, cluster.Any(), cluster.Raw{Name: kind}))
			}
			must(t, node.Send(ctx, cluster.Key("x"), cluster.Raw{Name: "kind0"}))
			for range 11 {
				select {
				case kind := <-ran:
					delete(want, kind)
				case <-ctx.Done():
					t.Fatal("not handled:", want)
				}
			}
		})
	}
}

// A connection with NoEcho gets nothing that its node sends to itself.
func TestJoinNamesNoEcho(t *testing.T) {
	t.Parallel()
	node, _ := manyKinds(t, dial(t, memory(t), nats.NoEcho()))
	if err := node.Join(t.Context()); err == nil || !strings.Contains(err.Error(), "join: the connection has the option nats.NoEcho") {
		t.Error(err)
	}
}

// Two nodes at both sides of a leaf node use two JetStreams, and both would handle each message. So only one joins.
func TestLeafNodeWithItsOwnJetStream(t *testing.T) {
	t.Parallel()
	hub, leaf := natstest.StartLeaf(t)
	first, ran := manyKinds(t, dial(t, hub.URL()))
	must(t, first.Join(t.Context()))
	second, _ := manyKinds(t, dial(t, leaf.URL()))
	if err := second.Join(t.Context()); err == nil || !strings.Contains(err.Error(), "another JetStream") {
		t.Error(err)
	}
	must(t, first.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "kind0"}))
	<-ran
}

// A leaf node can use the JetStream of its hub. Then the nodes at both sides are one cluster.
func TestLeafNodeWithTheJetStreamOfItsHub(t *testing.T) {
	t.Parallel()
	hub, leaf := natstest.StartLeaf(t, natstest.ConfigText(`default_js_domain: { "$G": hub }`))
	ran := make(chan string, 10)
	var nodes []*cluster.Node
	for id, server := range map[string]*natstest.Server{"a": hub, "b": leaf} {
		nodes = append(nodes, join(t, server.URL(), id, func(context.Context, *cluster.Msg[job]) error {
			ran <- id
			return nil
		}))
	}
	for _, n := range nodes {
		must(t, n.Wait(t.Context(), func(v cluster.View) bool { return len(v.Members) == 2 }))
		for _, id := range []string{"a", "b"} {
			must(t, n.Send(t.Context(), cluster.To(id), job{}))
			if got := <-ran; got != id {
				t.Errorf("a message from %s to %s ran at %s", n.ID(), id, got)
			}
		}
	}
}

// notReady waits until a node is not ready, and says why.
func notReady(t *testing.T, node *cluster.Node, reason string) {
	t.Helper()
	natstest.Eventually(t, node.ID()+" is not ready: "+reason, func() bool {
		st := node.Status()
		return !st.Ready && strings.Contains(st.Reason, reason)
	})
}

func ready(t *testing.T, node *cluster.Node) {
	t.Helper()
	natstest.Eventually(t, node.ID()+" is ready", func() bool { return node.Status().Ready })
}

// Two NATS servers are connected when both have nodes with the same cluster name.
func TestLeafNodeThatIsConnectedLater(t *testing.T) {
	t.Parallel()
	addr := natstest.Addrs(t, 1)[0]
	const alone = "jetstream { domain: leaf }\n"
	hub := natstest.Start(t, natstest.ConfigText(fmt.Sprintf("jetstream { domain: hub }\nleafnodes { listen: %q }", addr)))
	leaf := natstest.Start(t, natstest.ConfigText(alone))
	a, b := join(t, hub.URL(), "a", nil), join(t, leaf.URL(), "b", nil)
	leaf.Configure(t, alone+fmt.Sprintf("leafnodes { remotes: [{ url: %q }] }", "nats-leaf://"+addr))
	leaf.Restart(t)
	notReady(t, a, "another JetStream")
	notReady(t, b, "another JetStream")
	leaf.Configure(t, alone)
	leaf.Restart(t)
	ready(t, a)
	ready(t, b)
}

// The program takes all subscriptions that its connection may have, while a kind is paused. So NATS refuses the one with
// which the node would get the messages of that kind again.
func TestSubscriptionsRunOutWhileANodeWorks(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, natstest.ConfigText("max_subscriptions: 60"))
	nc := dial(t, server.URL())
	node, ran := manyKinds(t, nc)
	must(t, node.Join(t.Context()))
	must(t, node.Pause("kind3"))
	must(t, node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "kind3"}))
	var taken []*nats.Subscription
	for range 60 {
		sub, err := nc.SubscribeSync("own")
		must(t, err)
		taken = append(taken, sub)
	}
	notReady(t, node, "raise max_subscriptions")
	must(t, node.Resume("kind3"))
	for _, sub := range taken {
		must(t, sub.Unsubscribe())
	}
	ready(t, node)
	if kind := <-ran; kind != "kind3" {
		t.Error(kind)
	}
}

// A consumer is deleted when the account may have no other one.
func TestConsumerThatCannotBeCreatedAgain(t *testing.T) {
	t.Parallel()
	account := func(limit int) string {
		return fmt.Sprintf("accounts { A { jetstream: { max_consumers: %d }, users: [ { user: a, password: p } ] } }", limit)
	}
	server := natstest.Start(t, natstest.ConfigText(account(2)))
	nc := dial(t, server.URL(), nats.UserInfo("a", "p"))
	node, ran := manyKinds(t, nc)
	if err := node.Join(t.Context()); err == nil || !strings.Contains(err.Error(), "raise max_consumers") {
		t.Error(err)
	}
	server.Configure(t, account(100))
	server.Restart(t)
	must(t, node.Join(t.Context()))
	server.Configure(t, account(2))
	server.Restart(t)
	js, err := jetstream.New(nc)
	must(t, err)
	natstest.Eventually(t, "the consumer is deleted", func() bool {
		return js.DeleteConsumer(t.Context(), "catga_shop_WORK", "w:kind3") == nil
	})
	notReady(t, node, "w:kind3")
	server.Configure(t, account(100))
	server.Restart(t)
	ready(t, node)
	must(t, node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "kind3"}))
	<-ran
}

// An operator changes the configuration of NATS while a node works, and takes it back.
func TestNodeIsNotReadyWhileNATSRefusesWhatItNeeds(t *testing.T) {
	t.Parallel()
	account := func(text string) string {
		return "server_name: solo\naccounts { A { jetstream: enabled\n" + text + "\n} }"
	}
	good := account("users: [ { user: a, password: p } ]")
	for _, c := range []struct {
		reason, changed string
		restart         bool // limits are those of the time when a client connects
	}{
		{reason: "subscribe to", changed: `users: [ { user: a, password: p, permissions: { subscribe: { deny: "catga.shop.touch.>" } } } ]`},
		{reason: "raise max_subscriptions", changed: "limits { max_subscriptions: 20 }, users: [ { user: a, password: p } ]", restart: true},
		{reason: "refuses the connection", changed: "limits { max_connections: 0 }, users: [ { user: a, password: p } ]", restart: true},
		{reason: "refuses the connection", changed: "users: [ { user: a, password: other } ]"},
	} {
		t.Run(c.changed, func(t *testing.T) {
			t.Parallel()
			server := natstest.Start(t, natstest.ConfigText(good))
			node, ran := manyKinds(t, dial(t, server.URL(), nats.UserInfo("a", "p")))
			must(t, node.Join(t.Context()))
			configure := func(text string) {
				if server.Configure(t, text); c.restart {
					server.Restart(t)
				} else {
					server.Reload()
				}
			}
			configure(account(c.changed))
			notReady(t, node, c.reason)
			configure(good)
			ready(t, node)
			must(t, node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "kind3"}))
			<-ran
		})
	}
}
