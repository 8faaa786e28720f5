package write

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestCommitThatTimesOutNamesTheLastRefusal(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		_, link, js := dialTestbed(t)
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "S", Subjects: []string{"s.>"}, Storage: jetstream.MemoryStorage, AllowAtomicPublish: true,
		})
		must(t, err)

		// With 50 open batches, the server refuses another one as it does on a full disk.
		for i := range 50 {
			header := nats.Header{headerBatchID: {strconv.Itoa(i)}, "Nats-Batch-Sequence": {"1"}}
			must(t, js.Conn().PublishMsg(&nats.Msg{Subject: "s.open", Header: header}))
		}
		link.SetLatency(func() time.Duration { return 300 * time.Millisecond }) // The deadline passes during an attempt.
		defer link.SetLatency(func() time.Duration { return 0 })

		for _, isReplicated := range []bool{false, true} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			r := new(Committer).Commit(ctx, js, []*nats.Msg{nats.NewMsg("s.a"), nats.NewMsg("s.b")}, isReplicated)
			cancel()

			if !errors.Is(r.Err, context.DeadlineExceeded) || !r.IsInDoubt || !strings.Contains(r.Err.Error(), "disk may be full") {
				t.Errorf("Commit(isReplicated: %v) = %+v, want a timeout in doubt that mentions the disk", isReplicated, r)
			}
		}
	})
}

// An embedded server recognizes a staged transaction by that message.
func TestTransactionWithoutReplicasEndsAtTheBarrier(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		_, _, js := dialTestbed(t)
		store := wire.Cluster("shop").StateBucket("accounts")
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: store.Stream(), Subjects: []string{store.KeySubject(">")}, Storage: jetstream.MemoryStorage, AllowAtomicPublish: true,
		})
		must(t, err)
		barrier, err := js.Conn().SubscribeSync(store.KeySubject(wire.BarrierKey))
		must(t, err)

		writes := []*nats.Msg{nats.NewMsg(store.KeySubject("ann")), nats.NewMsg(store.KeySubject("bob"))}
		must(t, new(Committer).Commit(t.Context(), js, writes, false).Err)

		if _, err := barrier.NextMsg(time.Second); err != nil {
			t.Errorf("got %v, want a message to the barrier", err)
		}
		info, err := stream.Info(t.Context())
		must(t, err)
		if info.State.Msgs != 2 {
			t.Errorf("got %d stored messages, want only the 2 writes", info.State.Msgs)
		}
	})
}

func TestCommitterStopsWithItsLastCaller(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		_, _, js := dialTestbed(t)
		var c Committer
		c.expectCallers(2, time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		r := c.Commit(ctx, js, []*nats.Msg{nats.NewMsg("s.a")}, false)
		synctest.Wait()

		if r.Err == nil || r.IsInDoubt || c.isSending {
			t.Errorf("Commit() = %+v with isSending = %v, want a definite failure and no goroutine", r, c.isSending)
		}
	})
}
