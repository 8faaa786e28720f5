package clustertest_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// ledger is a bank that counts its charges. If it is idempotent, it remembers the IDs of the messages.
type ledger struct {
	idempotent bool

	mu      sync.Mutex
	seen    map[string]bool
	charges int
}

func (l *ledger) register(n *cluster.Node) {
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[charge]) error {
		l.book(m.ID)
		return n.Send(ctx, cluster.Any(), remind{m.Body.Order})
	})
	cluster.Handle(n, func(context.Context, *cluster.Msg[remind]) error { return nil })
}

func (l *ledger) book(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.idempotent || !l.seen[id] {
		l.charges++
	}
	l.seen[id] = true
}

// findDoubleCharges is the loop from the package comment. It returns the writes at which a crash charges the card
// twice.
func findDoubleCharges(t *testing.T, to cluster.Target, idempotent bool) (writes []int) {
	for write, crashed := 1, true; crashed; write++ {
		bank := &ledger{idempotent: idempotent, seen: map[string]bool{}}
		clustertest.FakeTime(t, func(t *testing.T) {
			c := clustertest.New(t)
			c.Node("bank-1", bank.register)
			killed := c.KillAtWrite("bank-1", write)
			send(t, c.Node("gateway", nil), to, charge{"7", 500})
			c.Settle()
			crashed = killed()
			c.Node("bank-2", bank.register)
			c.Settle()
		})
		switch bank.charges {
		case 0:
			t.Errorf("a crash at write %d loses the charge", write)
		case 1:
		default:
			writes = append(writes, write)
		}
	}
	return writes
}

func TestKillAtWriteRevealsAHandlerThatIsNotIdempotent(t *testing.T) {
	natstest.Heavy(t)
	for name, to := range map[string]cluster.Target{"Any": cluster.Any(), "Key": cluster.Key("7")} {
		t.Run(name, func(t *testing.T) {
			if len(findDoubleCharges(t, to, false)) == 0 {
				t.Error("no crash makes the careless handler charge twice")
			}
			if writes := findDoubleCharges(t, to, true); len(writes) > 0 {
				t.Errorf("the idempotent handler charges twice after a crash at the writes %v", writes)
			}
		})
	}
}

func TestWorkSurvivesLatencyLostRepliesAndARestart(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.NewOnDisk(t)
		c.SetLatency(20 * time.Millisecond)
		c.Node("shop-1", shop(open))
		n := c.Node("gateway", nil)
		lost := c.LoseReply("shop-1", 1)
		send(t, n, cluster.Any(), place{"7"})
		c.Settle()
		if !lost() {
			t.Error("no reply was lost")
		}
		c.RestartServer()
		send(t, n, cluster.Key("8"), charge{"8", 1})
		c.Advance(25 * time.Hour)
		want(t, "charges", clustertest.Handled[charge](c),
			"{Order:7 Cents:500} on shop-1, attempt 1: handled", "{Order:8 Cents:1} on shop-1, attempt 1: handled")
		want(t, "reminders", clustertest.Handled[remind](c), "{Order:7} on shop-1, attempt 1: handled")
	})
}

func TestMisusedFaultsFailTheTest(t *testing.T) {
	natstest.Scenario(t)
	for advice, misuse := range map[string]func(*clustertest.Cluster){
		"create the cluster with NewOnDisk": (*clustertest.Cluster).RestartServer,
		"the next write is number 1":        func(c *clustertest.Cluster) { c.KillAtWrite("a", 0) },
		"start it with Node":                func(c *clustertest.Cluster) { c.LoseReply("a", 1) },
		"use 0 for none":                    func(c *clustertest.Cluster) { c.SetLatency(-1) },
	} {
		f := &fake{ctx: t.Context()}
		var test sync.WaitGroup
		test.Go(func() { misuse(clustertest.New(f)) })
		test.Wait()
		if !strings.Contains(f.log, advice) {
			t.Errorf("the test fails with %q, want %q", f.log, advice)
		}
		f.end()
	}
}
