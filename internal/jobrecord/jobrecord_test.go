package jobrecord_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/jobrecord"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

func TestFailAndReplay(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, names := t.Context(), wire.Cluster("shop")
		s := &jobrecord.Store{NC: natstest.Memory(t).Dial(t), Cluster: names}
		if err := s.Fail(ctx, "pay", "x", "no bucket"); err != nil {
			t.Fatal(err)
		}
		js, _ := jetstream.New(s.NC)
		bucket, err := js.CreateStream(ctx, streams.Config(names, wire.Jobs,
			jetstream.StreamConfig{Storage: jetstream.MemoryStorage, MaxMsgsPerSubject: 1, AllowMsgTTL: true}))
		if err != nil {
			t.Fatal(err)
		}
		subject := names.KeySubject(wire.Jobs, wire.JobKey("x"))
		const record = `{"id":"x","kind":"pay","state":"waiting","waits_for":"sleep a","steps":{"a":9007199254740993}}`
		if _, err := js.Publish(ctx, subject, []byte(record), jetstream.WithMsgTTL(1e12)); err != nil {
			t.Fatal(err)
		}
		want := func(want jobrecord.Record) {
			t.Helper()
			m, err := bucket.GetLastMsgForSubject(ctx, subject)
			if err != nil {
				t.Fatal(err)
			}
			var got struct {
				jobrecord.Record
				Steps    json.RawMessage
				WaitsFor string `json:"waits_for"`
			}
			if err := json.Unmarshal(m.Data, &got); err != nil || got.Record != want || got.WaitsFor != "" ||
				string(got.Steps) != `{"a":9007199254740993}` || m.Header.Get(jetstream.MsgTTLHeader) == "" {
				t.Fatalf("the record is %s with %v, want %+v", m.Data, m.Header, want)
			}
		}
		waiting := jobrecord.Record{State: jobrecord.Waiting, Error: "expired"}
		failed := jobrecord.Record{State: jobrecord.Failed, Error: "expired", Code: 500}

		if err := errors.Join(s.Fail(ctx, "other", "x", "another kind"), s.Fail(ctx, "pay", "x", "expired")); err != nil {
			t.Fatal(err)
		}
		want(failed)
		refused := errors.New("refused")
		if err := s.Replay(ctx, "pay", "x", func() error { want(waiting); return refused }); !errors.Is(err, refused) {
			t.Fatal(err)
		}
		want(failed)
		if err := s.Replay(ctx, "pay", "x", func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		want(waiting)
	})
}
