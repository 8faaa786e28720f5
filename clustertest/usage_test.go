package clustertest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/fakesql"
	"github.com/catga/catga-go/sqltx"
)

// If a node crashes while it charges a card, another one does it again. So the bank must know the order.
func TestKillInsideAHandlerFailsItsRun(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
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
	got.Println(clustertest.Failed[charge](c))
	got.Println(clustertest.Handled[charge](c))
	got.Want(t,
		"[{Order:7 Cents:500} on shop-1, attempt 1: the node has stopped]",
		"[{Order:7 Cents:500} on shop-2, attempt 1: handled]",
	)
}

func TestAdvanceUsesUpAllRetries(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(func(charge) error { return errors.New("no such card") }))
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	c.Advance(time.Hour) // all retries
	for _, l := range c.DeadLetters() {
		fmt.Fprintf(&got, "%s: %s, after %d attempts\n", l.Message.Data, l.Reason, l.Attempts)
	}
	got.Want(t, `{"Order":"7","Cents":500}: no such card, after 11 attempts`)
}

func TestHistoryShowsADeadLetter(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(func(charge) error { return cluster.Permanent(errors.New("no such card")) }))
	if err := n.Send(t.Context(), cluster.Any(), charge{"7", 500}, cluster.ID("7")); err != nil {
		t.Fatal(err)
	}
	c.Settle()
	got.Println(regexp.MustCompile(`\d+\.\d+`).ReplaceAllString(c.History(), "0.012"))
	got.Want(t,
		"cluster history (times in seconds):",
		`  0.012  shop-1 sends payment.charge to Any(): {"Order":"7","Cents":500}`,
		"           shop-1, attempt 1: no such card",
		"           dead letter: no such card",
		`  0.012  msg="a message is a dead letter" node=shop-1 kind=payment.charge id=7 key="" attempts=1 reason="no such card"`,
	)
}

// The sender cannot tell whether the message is stored.
func TestLoseReplyMakesASendUnknown(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	c.Node("shop-1", shop(open))
	n := c.Node("gateway", nil)
	lost := c.LoseReply("gateway", 1)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	err := n.Send(ctx, cluster.Any(), remind{"7"})
	c.Settle()
	got.Println(lost(), errors.Is(err, cluster.ErrUnknown), clustertest.Handled[remind](c))
	got.Want(t, "true true [{Order:7} on shop-1, attempt 1: handled]")
}

func TestSetLatencyDelaysASend(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(open))
	c.SetLatency(10 * time.Millisecond)
	begin := time.Now()
	if err := n.Send(t.Context(), cluster.Any(), remind{"7"}); err != nil {
		t.Fatal(err)
	}
	got.Println("a round trip or more:", time.Since(begin) >= 20*time.Millisecond)
	got.Want(t, "a round trip or more: true")
}

// The test never commits its transaction.
func TestRequireSentTxSeesAnOpenTransaction(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	pool := sql.OpenDB(fakesql.New())
	t.Cleanup(func() { _ = pool.Close() })
	c := clustertest.New(t)
	var db *sqltx.DB
	c.Join(cluster.Config{Node: "api", Sends: []cluster.Message{charge{}}}, func(n *cluster.Node) {
		db = sqltx.New(n, "shop", pool, sqltx.Postgres)
	})
	tx, err := pool.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	clustertest.RequireNotSentTx[charge](c, tx)
	if err := db.Send(t.Context(), tx, cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	got.Println(clustertest.RequireSentTx(c, tx, charge{Order: "7", Cents: 500}))
	got.Want(t, "[{Order:7 Cents:500} from api to Any()]")
}

func TestRunningTasksFollowsACrash(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	register := func(n *cluster.Node) {
		scrapes := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
			<-ctx.Done()
			return nil
		})
		if err := scrapes.Set([]string{"api", "cache", "db", "web"}); err != nil {
			t.Fatal(err)
		}
	}
	c.Node("a", register)
	c.Node("b", register)
	c.Settle()
	got.Println(c.RunningTasks("scrape"))
	c.Kill("a")
	c.Settle()
	got.Println(c.RunningTasks("scrape"))
	got.Want(t,
		"map[api:a cache:a db:b web:a]",
		"map[api:b cache:b db:b web:b]",
	)
}
