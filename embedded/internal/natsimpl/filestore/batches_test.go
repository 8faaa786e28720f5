package filestore

import (
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestOnlyStagedTransactionsNeedSpace(t *testing.T) {
	natstest.Scenario(t)
	store := wire.Cluster("shop").StateBucket("accounts")

	for _, key := range []string{"", "secret"} {
		for stagedKey, want := range map[string]bool{"ann": false, wire.BarrierKey: true} {
			b := newBucket(t, key)
			b.config = jetstream.StreamConfig{Name: store.Stream(), Subjects: []string{store.KeySubject(">")}, AllowAtomicPublish: true}
			b.runAndCrash(func() { b.stageBatch(store.KeySubject(stagedKey)) })

			if got := b.store().MeasureStagedTransactions(); (got > 0) != want {
				t.Errorf("MeasureStagedTransactions() = %d for the key %s with encryption %q, want a transaction: %v",
					got, stagedKey, key, want)
			}
		}
	}
}

// stageBatch begins an atomic batch, and waits until its message is on the disk.
func (b *bucket) stageBatch(subject string) {
	header := nats.Header{"Nats-Batch-Id": {"1"}, "Nats-Batch-Sequence": {"1"}}
	must(b.js.Conn().RequestMsgWithContext(b.t.Context(), &nats.Msg{Subject: subject, Header: header}))

	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		blocks := Glob(b.store().root, streamsDir+"/*/"+batchesName+"/*/msgs/*.blk")
		if len(blocks) > 0 && must(os.Stat(blocks[0])).Size() > 0 {
			return
		}
		time.Sleep(time.Millisecond) // The server writes the block in the background.
	}
	b.t.Fatal("got no staged block, want one")
}
