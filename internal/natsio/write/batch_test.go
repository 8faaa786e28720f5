package write

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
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
		err := storeAtomically(t.Context(), js.Conn(), batch(c.first))[0].Err
		i, infoErr := stream.Info(t.Context())
		if infoErr != nil {
			t.Fatal(infoErr)
		}
		if (err == nil) != c.ok || i.State.Msgs != c.total {
			t.Errorf("after the batch from %d on (%v), there are %d messages, want %d", c.first, err, i.State.Msgs, c.total)
		}
	}
}

func TestWriteAllKeepsOrderAndReportsDuplicates(t *testing.T) {
	t.Parallel()
	js, _ := newStream(t)
	var last uint64
	for _, isAtomic := range []bool{false, true} {
		var g GroupCommit
		known := speed{server: js.Conn().ConnectedServerId(), expires: time.Now().Add(time.Hour)}
		if isAtomic {
			known.perWrite = time.Millisecond
		} else {
			known.recordExpires = known.expires // No measurement beats a record of 0.
		}
		g.speed.Store(&known)

		for round := range 2 { // In the second round, every tenth ID repeats one of the first.
			var ms []*nats.Msg
			for i := range 3 * sampleSize {
				m := nats.NewMsg("s")
				WithID(fmt.Sprint(isAtomic, i, min(round, i%10)))(m.Header)
				ms = append(ms, m)
			}
			for i, got := range g.WriteAll(t.Context(), js, ms) {
				want := Attempt{Err: outcome.ErrDuplicate}
				if round == 0 || i%10 != 0 {
					last++
					want = Attempt{Seq: last}
				}
				if got != want {
					t.Fatalf("atomic %t, round %d, message %d: got %+v, want %+v", isAtomic, round, i, got, want)
				}
			}
		}
	}
}
