package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

// These examples run as programs, so t is a fake. In a test, it is the *testing.T.

func ExampleNew() {
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(open))
	if err := n.Send(t.Context(), cluster.Any(), place{"7"}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println(clustertest.Sent[charge](c))
	fmt.Println(clustertest.Handled[charge](c))
	// Output:
	// [{Order:7 Cents:500} from shop-1 to Any()]
	// [{Order:7 Cents:500} on shop-1, attempt 1: handled]
}

// A node needs more than an ID if messages go to nodes with certain metadata.
func ExampleCluster_Join() {
	c := clustertest.New(t)
	c.Join(cluster.Config{Node: "shop-1", Metadata: map[string]string{"zone": "eu"}}, shop(open))
	n := c.Node("shop-2", shop(open))
	if err := n.Send(t.Context(), cluster.Any(cluster.Where("zone = eu")), remind{"7"}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println(clustertest.Handled[remind](c))
	// Output: [{Order:7} on shop-1, attempt 1: handled]
}

// If a node crashes while it charges a card, another one does it again. So the bank must know the order.
func ExampleCluster_Kill() {
	c := clustertest.New(t)
	first := true
	c.Node("shop-1", shop(func(charge) error {
		if first {
			first = false
			c.Kill("shop-1")
		}
		return nil
	}))
	n := c.Node("gateway", nil)
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Node("shop-2", shop(open))
	c.Settle()
	fmt.Println(clustertest.Failed[charge](c))
	fmt.Println(clustertest.Handled[charge](c))
	// Output:
	// [{Order:7 Cents:500} on shop-1, attempt 1: the node has stopped]
	// [{Order:7 Cents:500} on shop-2, attempt 1: handled]
}

// The node that gets the first message crashes, whichever that is.
func ExampleCluster_Kill_anyNode() {
	c := clustertest.New(t)
	var once sync.Once
	crashes := func(id string) cluster.Config {
		return cluster.Config{Node: id, Middleware: []func(cluster.Handler) cluster.Handler{func(next cluster.Handler) cluster.Handler {
			return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				once.Do(func() { c.Kill(id) })
				return next(ctx, m)
			}
		}}}
	}
	c.Join(crashes("shop-1"), shop(open))
	c.Join(crashes("shop-2"), shop(open))
	if err := c.Node("gateway", nil).Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println(len(clustertest.Failed[charge](c)), "failed,", len(clustertest.Handled[charge](c)), "handled")
	// Output: 1 failed, 1 handled
}

// A message waits for a node that cannot reach NATS.
func ExampleCluster_Cut() {
	c := clustertest.New(t)
	c.Node("shop-1", shop(open))
	n := c.Node("gateway", nil)
	c.Cut("shop-1")
	if err := n.Send(t.Context(), cluster.To("shop-1"), remind{"7"}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println("while it is away:", clustertest.Handled[remind](c))
	c.Heal("shop-1")
	c.Settle()
	fmt.Println("afterwards:", clustertest.Handled[remind](c))
	// Output:
	// while it is away: []
	// afterwards: [{Order:7} on shop-1, attempt 1: handled]
}

// The others can tell a node that hangs from one that has crashed.
func ExampleCluster_Hang() {
	c := clustertest.New(t)
	n := c.Node("gateway", nil)
	c.Node("shop-1", shop(open))
	c.Hang("shop-1")
	c.Settle()
	m, _ := n.View().Member("shop-1")
	fmt.Println(m.State, m.Reason)
	// Output: offline hung
}

// The bank is closed until tomorrow.
func ExampleCluster_Advance() {
	c := clustertest.New(t)
	closed := true
	n := c.Node("shop-1", shop(func(charge) error {
		if closed {
			return cluster.RetryAfter(24*time.Hour, errors.New("the bank is closed"))
		}
		return nil
	}))
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println(clustertest.Failed[charge](c))
	closed = false
	c.Advance(24 * time.Hour)
	fmt.Println(clustertest.Handled[charge](c))
	// Output:
	// [{Order:7 Cents:500} on shop-1, attempt 1: the bank is closed]
	// [{Order:7 Cents:500} on shop-1, attempt 2: handled]
}

// Each node declares the schedule, and one of them writes the report.
func ExampleCluster_Advance_schedule() {
	c := clustertest.New(t)
	for _, id := range []string{"shop-1", "shop-2"} {
		if err := c.Node(id, shop(open)).Schedule(t.Context(), "nightly", "30 3 * * *", report{}); err != nil {
			t.Fatal(err)
		}
	}
	c.Advance(24 * time.Hour)
	for _, r := range clustertest.Handled[report](c) {
		fmt.Println("a report at", r.Sent.UTC().Format("15:04"))
	}
	// Output: a report at 03:30
}

func ExampleCluster_DeadLetters() {
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(func(charge) error { return errors.New("no such card") }))
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Advance(time.Hour) // all retries
	for _, l := range c.DeadLetters() {
		fmt.Printf("%s: %s, after %d attempts\n", l.Message.Data, l.Reason, l.Attempts)
	}
	// Output: {"Order":"7","Cents":500}: no such card, after 11 attempts
}

func ExampleCluster_History() {
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(func(charge) error { return cluster.Permanent(errors.New("no such card")) }))
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}, cluster.ID("7")); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println(regexp.MustCompile(`\d+\.\d+`).ReplaceAllString(c.History(), "0.012"))
	// Output:
	// cluster history (times in seconds):
	//   0.012  shop-1 sends payment.charge to Any(): {"Order":"7","Cents":500}
	//            shop-1, attempt 1: no such card
	//            dead letter: no such card
	//   0.012  msg="a message is a dead letter" node=shop-1 kind=payment.charge id=7 key="" attempts=1 reason="no such card"
}

// The node crashes after it has charged the card, and before it acknowledges the message.
func ExampleCluster_KillAtWrite() {
	c := clustertest.New(t)
	c.Node("shop-1", shop(open))
	killed := c.KillAtWrite("shop-1", 1)
	if err := c.Node("gateway", nil).Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	fmt.Println("killed:", killed())
	c.Node("shop-2", shop(open))
	c.Settle()
	fmt.Println("the card was charged", len(clustertest.Handled[charge](c)), "times")
	// Output:
	// killed: true
	// the card was charged 2 times
}

// The sender cannot tell whether the message is stored.
func ExampleCluster_LoseReply() {
	c := clustertest.New(t)
	c.Node("shop-1", shop(open))
	n := c.Node("gateway", nil)
	lost := c.LoseReply("gateway", 1)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	err := n.Send(ctx, cluster.Any(), remind{"7"})
	c.Settle()
	fmt.Println(lost(), errors.Is(err, cluster.ErrUnknown), clustertest.Handled[remind](c))
	// Output: true true [{Order:7} on shop-1, attempt 1: handled]
}

func ExampleCluster_SetLatency() {
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(open))
	c.SetLatency(10 * time.Millisecond)
	begin := time.Now()
	if err := n.Send(t.Context(), cluster.Any(), remind{"7"}); err != nil {
		t.Fatal(err)
	}
	fmt.Println("a round trip or more:", time.Since(begin) >= 20*time.Millisecond)
	// Output: a round trip or more: true
}

// A delayed message survives a restart of NATS.
func ExampleCluster_RestartServer() {
	c := clustertest.NewOnDisk(t)
	n := c.Node("shop-1", shop(open))
	if err := n.Send(t.Context(), cluster.Any(), remind{"7"}, cluster.After(time.Hour)); err != nil {
		t.Fatal(err)
	}
	c.RestartServer()
	c.Advance(time.Hour)
	fmt.Println(clustertest.Handled[remind](c))
	// Output: [{Order:7} on shop-1, attempt 1: handled]
}
