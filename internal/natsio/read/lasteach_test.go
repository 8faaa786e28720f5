package read

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestLastEachAcceptsOnlyACurrentReplica(t *testing.T) {
	nc := natstest.Dial(t, natstest.StartCluster(t, 3).URL())
	js, s := createStream(t, nc, jetstream.StreamConfig{Replicas: 3})
	expectLast := func(want uint64) {
		t.Helper()
		must(t, natsio.Retry(t.Context(), nil, func(ctx context.Context) error {
			found, err := LastEach(ctx, nc, "S", []string{"s.a", "s.none"})
			if err == nil && (len(found) != 1 || found["s.a"].Seq != want) {
				t.Errorf("got %+v, want the sequence %d", found, want)
			}
			return err
		}))
	}
	var last uint64
	for range 20 {
		ack, err := js.Publish(t.Context(), "s.a", nil)
		must(t, err)
		last = ack.Sequence
		expectLast(last)
	}

	// From here on, the only replica that answers is one whose progress the test controls.
	config := s.CachedInfo().Config
	config.AllowDirect = false
	_, err := js.UpdateStream(t.Context(), config)
	must(t, err)
	var applied atomic.Uint64
	applied.Store(last - 1)
	_, err = nc.Subscribe("$JS.API.DIRECT.GET.S", func(m *nats.Msg) {
		seq := []string{strconv.FormatUint(applied.Load(), 10)}
		_ = m.RespondMsg(&nats.Msg{Header: nats.Header{
			jetstream.StreamHeader: {"S"}, jetstream.SubjectHeader: {"s.a"}, jetstream.SequenceHeader: seq,
		}})
		_ = m.RespondMsg(&nats.Msg{Header: nats.Header{headerUpTo: seq}})
	})
	must(t, err)
	natstest.Eventually(t, "the lagging replica is refused", func() bool {
		_, err := LastEach(t.Context(), nc, "S", []string{"s.a"})
		return errors.Is(err, ErrLagging)
	})
	applied.Store(last)
	expectLast(last)
}
