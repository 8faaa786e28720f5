// Package clustertest runs several Catga nodes inside a test, on an in-memory NATS server that opens no port. A test
// takes milliseconds. Import this package from tests only.
//
// A handler is an ordinary function, so most tests can simply call it:
//
//	got, err := price(t.Context(), &cluster.Msg[GetPrice]{Body: GetPrice{SKU: "a"}, Attempt: 1})
//
// Use this package to test several nodes, retries, jobs or crashes. Give your service a function that registers its
// handlers, and call it from both main and your tests:
//
//	func TestOrderIsCharged(t *testing.T) {
//		c := clustertest.New(t)
//		n := c.Node("shop-1", orders.Register) // func Register(*cluster.Node) adds the handlers
//		c.Node("bank-1", payments.Register)
//		if err := n.Send(t.Context(), cluster.Any(), orders.Place{ID: "7"}); err != nil {
//			t.Fatal(err)
//		}
//		c.Settle()
//		if got := clustertest.Handled[payments.Charge](c); len(got) != 1 || got[0].Body.Order != "7" {
//			t.Errorf("charged: %v", got)
//		}
//	}
//
// Tests wait, skip time and inject faults without sleeping:
//
//	c.Settle()                // waits until the cluster is idle
//	c.Advance(24 * time.Hour) // runs the retries, delayed messages and schedules of the next day
//	c.Kill("shop-1")          // simulates a crash; Node restarts it
//	c.Hang("shop-1")          // simulates a frozen process
//	c.Cut("shop-1")           // drops a connection; without an ID, simulates a NATS outage
//	c.Heal("shop-1")          // reverts Hang and Cut
//
// [Cluster.KillAtWrite] and [Cluster.LoseReply] strike between two writes of a handler, which reveals whether it is
// idempotent. [Cluster.SetLatency] slows the network down, and [Cluster.RestartServer] restarts NATS.
//
// [RequireSent] and [RequireNotSent] assert in one line what was enqueued, and [RequireSentTx] does so before a SQL
// transaction commits. [Cluster.Reset] gives the next test case a clean slate.
//
// [Sent], [Handled], [Failed] and [Cluster.DeadLetters] return what has happened so far. A failed test logs every
// message with its sender, target and outcome. Use [FakeTime] if the code under test sleeps or has timeouts.
//
// [Cluster.RunningTasks] shows where the tasks of a Spread run.
//
// Streams and buckets that you create with nats.go need jetstream.MemoryStorage. [cluster.Node.Provision] selects it
// automatically.
//
// After Hang or Cut, locks and other exclusive work fail over when the node's lease expires. Use FakeTime or a short
// [cluster.Config.Lease] to avoid waiting 12 s.
//
// # Testing that a handler is idempotent
//
// This test crashes a node at each of its writes in turn, and fails if a crash charges the card twice:
//
//	func TestChargeIsIdempotent(t *testing.T) {
//		for write, crashed := 1, true; crashed; write++ {
//			clustertest.FakeTime(t, func(t *testing.T) {
//				c, bank := clustertest.New(t), payments.NewFakeBank()
//				c.Node("bank-1", bank.Register)
//				killed := c.KillAtWrite("bank-1", write)
//				gateway := c.Node("gateway", nil)
//				if err := gateway.Send(t.Context(), cluster.Any(), payments.Charge{Order: "7"}); err != nil {
//					t.Fatal(err)
//				}
//				c.Settle()
//				crashed = killed()
//				c.Node("bank-2", bank.Register)
//				c.Settle()
//				if bank.Charges() != 1 {
//					t.Fatalf("after a crash at write %d, the card was charged %d times", write, bank.Charges())
//				}
//			})
//		}
//	}
//
// The same loop with LoseReply tests how a handler deals with [cluster.ErrUnknown].
package clustertest

// Where to look:
//
// cluster.go starts the server and the nodes. settle.go detects that they are idle. advance.go skips time, which clock.go
// keeps, and expiry.go expires state values. harness.go tracks the followers and SQL outboxes of a node, and events.go
// the consumer groups. tasks.go tracks spreads and readiness. faults.go injects faults. recorder.go records
// messages and handler runs, messages.go queries the record, and history.go formats it. require.go has the assertions,
// and reset.go empties the cluster.
