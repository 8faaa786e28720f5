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
