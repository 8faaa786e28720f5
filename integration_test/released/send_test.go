//go:build long

package released_test

import (
	"context"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

// deposit is the message with which the service of a release adds to the balance "deposits".
type deposit struct{ Amount int64 }

func (deposit) Kind() string { return "deposit" }

func TestReleaseWithoutAnOutboxTakesUnsentMessagesForNoValues(t *testing.T) {
	t.Parallel()
	program := must(t, eleventh.program)
	url := startServer(t, program) // Everyone has the permissions that this release has printed.
	old := start(t, program, spec{ID: "old-pod", URL: url, API: eleventhAPI})
	old.await(t, "joined")
	old.run(t, "credit", "ann")

	t.Log("a new node stores a message and stops before it can relay it")
	packer := joinTeller(t, url, "packer")
	packed := must(t, func() ([]cluster.Packed, error) { return packer.node.Pack(bounded(t), cluster.Key("k"), deposit{7}) })
	packer.check(packer.node.Leave(bounded(t)))
	packer.check(packer.credit("bob", state.Send(packed...)))

	bucket := wire.Cluster("shop").StateBucket("accounts")
	countRows := func() int {
		_, rows, err := read.CountSubjects(context.Background(), packer.node.Conn(), bucket.Stream(), bucket.KeySubject(wire.OutboxRowPrefix+">"))
		packer.check(err)
		return rows
	}

	t.Log("the old node reads, watches and writes the store, and leaves the message alone")
	old.run(t, "credit", "bob")
	old.run(t, "balances", "ann:{2} bob:{2}")
	old.run(t, "watched-balances", "ann:{2} bob:{2}")
	if rows := countRows(); rows != 1 {
		t.Fatalf("the outbox has %d rows, want 1", rows)
	}

	t.Log("the next new node relays it to the old one")
	next := joinTeller(t, url, "next")
	natstest.Eventually(t, "the deposit", func() bool {
		a, _ := next.accounts.Get(bounded(t), "deposits")
		return a.Balance == 7 && countRows() == 0
	})
	old.run(t, "balances", "ann:{2} bob:{2} deposits:{7}")
	old.run(t, "watched-balances", "ann:{2} bob:{2} deposits:{7}")
}
