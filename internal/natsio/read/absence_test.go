package read_test

import (
	"errors"
	"testing"
	"time"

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
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "X", Subjects: []string{"x.>"}, MaxMsgsPerSubject: 1})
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
	})
}
