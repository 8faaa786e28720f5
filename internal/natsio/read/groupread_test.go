package read

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestGroupRead(t *testing.T) {
	for name, allowDirect := range map[string]bool{"direct gets": true, "no direct gets": false} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				js, err := jetstream.New(nc)
				if err == nil {
					_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
						Name: "S", Subjects: []string{"s.>"}, Storage: jetstream.MemoryStorage, AllowDirect: allowDirect,
					})
				}
				var want [minGroupedReads]uint64 // The first subject has no message.
				for i := range 2 * len(want) {
					if n := i % len(want); n > 0 && err == nil {
						var ack *jetstream.PubAck
						if ack, err = js.Publish(t.Context(), "s."+strconv.Itoa(n), nil); err == nil {
							want[n] = ack.Sequence
						}
					}
				}
				if err != nil {
					t.Fatal(err)
				}
				var g GroupRead
				for range busyReads { // These stay in flight, so that further reads queue up.
					go func() {
						_, _ = g.ReadLast(t.Context(), nc, "S", "s.busy", func() (Message, error) {
							<-t.Context().Done()
							return Message{}, nil
						})
					}()
				}
				synctest.Wait()
				var readers sync.WaitGroup
				for i, seq := range want {
					readers.Go(func() {
						subject, grouped := "s."+strconv.Itoa(i), true
						m, err := g.ReadLast(t.Context(), nc, "S", subject, func() (m Message, err error) {
							grouped = false
							m, _, err = Get(t.Context(), nc, "S", Query{LastBySubj: subject})
							return m, err
						})
						if err != nil || m.Seq != seq || grouped != allowDirect {
							t.Errorf("%s: got the sequence %d, %v, want %d; in a group: %t", subject, m.Seq, err, seq, grouped)
						}
					})
				}
				readers.Wait()
			})
		})
	}
}
