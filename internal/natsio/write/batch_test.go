package write

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// newStream returns an empty stream that takes atomic batches.
func newStream(t *testing.T) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js, err := jetstream.New(natstest.Dial(t, natstest.Start(t).URL()))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowAtomicPublish: true})
	if err != nil {
		t.Fatal(err)
	}
	return js, stream
}

// If the server refuses one message, it stores none of them.
func TestPublishTogether(t *testing.T) {
	t.Parallel()
	js, stream := newStream(t)
	batch := func(first int) (ms []*nats.Msg) {
		for i := range 3 {
			ms = append(ms, &nats.Msg{Subject: "s", Header: nats.Header{jetstream.MsgIDHeader: {fmt.Sprint(first + i)}}})
		}
		return ms
	}
	for _, c := range []struct {
		first int
		ok    bool
		total uint64
	}{{1, true, 3}, {3, false, 3}, {4, true, 6}} {
		_, err := publishAtomicBatch(t.Context(), js, batch(c.first))
		i, infoErr := stream.Info(t.Context())
		if infoErr != nil {
			t.Fatal(infoErr)
		}
		if (err == nil) != c.ok || i.State.Msgs != c.total {
			t.Errorf("after the batch from %d on (%v), there are %d messages, want %d", c.first, err, i.State.Msgs, c.total)
		}
	}
}

// If the first messages show that each one takes long, the others go together. After store has returned false, none does.
func TestBatches(t *testing.T) {
	t.Parallel()
	js, stream := newStream(t)
	const size = 3 * sampleSize
	all := make([]int, size)
	ms := make([]*nats.Msg, size)
	for i := range ms {
		all[i], ms[i] = i, &nats.Msg{Subject: "s", Header: nats.Header{}}
	}
	for _, c := range []struct{ ok, slow bool }{{true, true}, {false, true}, {true, false}} {
		var b Batches
		if !c.slow {
			b.at.Store(time.Now().UnixNano()) // it has measured that nothing is slow
		}
		before := stream.CachedInfo().State.Msgs
		single := 0
		b.Store(t.Context(), js, ms, all, func(part []int, lost error) bool {
			if single += len(part); c.slow {
				time.Sleep(2 * sampleSize * slowWrite) // This simulates a server that syncs each write.
			}
			return c.ok && lost == nil
		})
		i, err := stream.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		want := size
		if c.ok && c.slow {
			want = sampleSize
		}
		if together := int(i.State.Msgs - before); single != want || together != size-want {
			t.Errorf("ok %v, slow %v: %d one by one and %d together, want %d one by one", c.ok, c.slow, single, together, want)
		}
	}
}
