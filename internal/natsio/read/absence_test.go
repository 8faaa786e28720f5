package read_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

func TestProveAbsence(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, dir := t.Context(), t.TempDir()
		server, err := testbed.Start(ctx, testbed.Config{Dir: dir})
		check(nil, err)
		t.Cleanup(server.Close)
		nc := server.Conn()
		js, _ := jetstream.New(nc)
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "X", Subjects: []string{"x.>"}, MaxMsgsPerSubject: 1, AllowDirect: true})
		check(nil, err)
		for _, subject := range []string{"x.a.1", "x.b.1", "x.b.2"} {
			check(js.Publish(ctx, subject, nil))
		}
		check(nil, s.DeleteMsg(ctx, 3))

		absent := []read.Query{{LastBySubj: "x.b.2"}, {Seq: 1, NextBySubj: "x.c.>"}, {Seq: 2, NextBySubj: "x.c.>"}, {Seq: 4, NextBySubj: ">"}}
		for _, q := range append(absent, read.Query{Seq: 2, NextBySubj: "x.a.>"}, read.Query{Seq: 3, NextBySubj: ">"}) {
			if m, ok, err := read.Get(read.ProveAbsence(ctx), nc, "X", q); ok || err != nil {
				t.Errorf("Get(%+v) = %v, %v, want no message", q, m, err)
			}
		}

		// The server keeps a block open after a write.
		check(nil, errors.Join(server.Stop(), server.Resume(ctx)))
		time.Sleep(time.Minute) // The clients reconnect.
		defer natstest.BreakBlocks(t, dir, "X")()
		for _, q := range []read.Query{{LastBySubj: "x.a.1"}, {Seq: 1, NextBySubj: ">"}, {Seq: 2, NextBySubj: ">"}, {Seq: 2, NextBySubj: "x.b.>"}} {
			if _, ok, err := read.Get(ctx, nc, "X", q); ok || err != nil {
				t.Errorf("without a proof, Get(%+v) = %v, %v, want the server to report no message", q, ok, err)
			}
			if _, _, err := read.Get(read.ProveAbsence(ctx), nc, "X", q); !errors.Is(err, read.ErrUnreadable) {
				t.Errorf("Get(%+v) returns %v, want ErrUnreadable", q, err)
			}
		}
		for _, q := range absent {
			if m, ok, err := read.Get(read.ProveAbsence(ctx), nc, "X", q); ok || err != nil {
				t.Errorf("beside an unreadable block, Get(%+v) = %v, %v, want no message", q, m, err)
			}
		}

		var group read.GroupRead
		var crowd sync.WaitGroup
		for i := range 64 {
			crowd.Go(func() {
				subject, want := fmt.Sprint("x.missing.", i), error(nil)
				if i%8 == 7 {
					subject, want = "x.a.1", read.ErrUnreadable
				}
				for range 3 {
					if m, err := readInGroup(ctx, nc, &group, subject); m.Seq != 0 || !errors.Is(err, want) {
						t.Errorf("in a crowd, %s has the sequence %d and the error %v, want %v", subject, m.Seq, err, want)
					}
				}
			})
		}
		crowd.Wait()
	})
}

func readInGroup(ctx context.Context, nc *nats.Conn, group *read.GroupRead, subject string) (read.Message, error) {
	ctx = read.ProveAbsence(ctx)
	return group.ReadLast(ctx, nc, "X", subject, func() (read.Message, error) {
		m, _, err := read.Get(ctx, nc, "X", read.Query{LastBySubj: subject})
		return m, err
	})
}

func TestConcurrentMissesShareTheirProof(t *testing.T) {
	const misses = 64
	for name, stored := range map[string][]string{"empty stream": nil, "stream with an anchor": {"x.a"}} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				server, err := testbed.Start(ctx, testbed.Config{})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(server.Close)
				server.SetLatency(func() time.Duration { return time.Millisecond })

				js, _ := jetstream.New(server.Conn())
				config := jetstream.StreamConfig{Name: "X", Subjects: []string{"x.>"}, Storage: jetstream.MemoryStorage, AllowDirect: true}
				natstest.CreateStream(t, js, config)
				for _, subject := range stored {
					if _, err := js.Publish(ctx, subject, nil); err != nil {
						t.Fatal(err)
					}
				}

				nc := natstest.Dial(t, "", nats.InProcessServer(server.NewLink("reader")))
				var group read.GroupRead
				missTogether := func() (requests uint64) {
					before := nc.Stats().OutMsgs
					var crowd sync.WaitGroup
					for i := range misses {
						crowd.Go(func() {
							if m, err := readInGroup(ctx, nc, &group, fmt.Sprint("x.", i)); m.Seq != 0 || err != nil {
								t.Errorf("got the sequence %d and the error %v, want no message", m.Seq, err)
							}
						})
					}
					crowd.Wait()
					return nc.Stats().OutMsgs - before
				}

				missTogether()
				if requests := missTogether(); requests > misses/4 {
					t.Errorf("%d misses have taken %d requests, want a few", misses, requests)
				}
			})
		})
	}
}
