package read

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// The leader is cut off, and its successor stores a message. The old one must not say that there is none.
func TestDeposedLeaderConfirmsNothing(t *testing.T) {
	natstest.Slow(t)
	for name, silent := range map[string]bool{"silent": true, "closed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := natstest.StartPartitionable(t, 3)
			js, s := createStream(t, natstest.Dial(t, c.Servers[0].URL()), jetstream.StreamConfig{Replicas: 3})
			want := fillStream(t, js, s)
			info, err := CurrentInfo(t.Context(), js, "S")
			must(t, err)
			leader := slices.IndexFunc(c.Servers, func(s *natstest.Server) bool { return s.Name() == info.Cluster.Leader })
			cut, majority := natstest.Dial(t, c.Servers[leader].URL()), natstest.Dial(t, c.Servers[(leader+1)%3].URL())
			must(t, readInEveryWay(t.Context(), cut, want))

			defer c.Partition(c.Servers[leader], silent)()
			js, err = jetstream.New(majority)
			must(t, err)
			next := want[len(want)-1] + 1
			must(t, natsio.Retry(t.Context(), nil, func(ctx context.Context) error {
				_, err := js.Publish(ctx, "s.new", nil, jetstream.WithMsgID("new"))
				return err
			}))
			expectNoAnswers(t, cut, next)
			must(t, natsio.Retry(t.Context(), nil, func(ctx context.Context) error { // The cluster may still lack a leader.
				return readInEveryWay(ctx, majority, append(slices.Clone(want), next))
			}))
		})
	}
}

func expectNoAnswers(t *testing.T, nc *nats.Conn, seq uint64) {
	t.Helper()
	js, err := jetstream.New(nc)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), natsio.RequestTimeout)
	defer cancel()
	rest := Query{Seq: seq, NextBySubj: ">", Batch: 10}
	var reads sync.WaitGroup
	for name, read := range map[string]func() error{
		"Get":           func() error { _, _, err := Get(ctx, nc, "S", Query{LastBySubj: "s.new"}); return err },
		"Find":          func() error { _, _, err := Find(ctx, nc, "S", seq); return err },
		"Page":          func() error { _, err := Page(ctx, nc, "S", rest); return err },
		"Count":         func() error { _, _, err := Count(ctx, nc, "S", Query{Seq: 1, NextBySubj: ">"}); return err },
		"NextEach":      func() error { _, err := NextEach(ctx, nc, "S", []uint64{seq}); return err },
		"GetRange":      func() error { _, err := GetRange(ctx, nc, "S", seq, 1); return err },
		"Info":          func() error { _, err := Info(ctx, js, "S", ">"); return err },
		"CountSubjects": func() error { _, _, err := CountSubjects(ctx, nc, "S", ">"); return err },
		"Consumers":     func() error { _, err := Consumers(ctx, nc, "S"); return err },
		"All": func() (last error) {
			for _, err := range All(ctx, nc, "S", rest) {
				last = err
			}
			return last
		},
	} {
		reads.Go(func() {
			if err := read(); err == nil || natsio.IsPermanent(err) || errors.Is(err, context.Canceled) {
				natstest.Violationf(t, "%s at the deposed leader returned %v, want a transient error", name, err)
			}
		})
	}
	reads.Wait()
}

func TestStreamThatDeniesDeletesPromptsNoHeartbeat(t *testing.T) {
	const stream = "catga_shop_WORK"
	for _, denies := range []bool{false, true} {
		natstest.Bubble(t, func(t *testing.T) {
			nc := natstest.Memory(t).Dial(t)
			js, err := jetstream.New(nc)
			must(t, err)
			cfg := jetstream.StreamConfig{Name: stream, Storage: jetstream.MemoryStorage, DenyDelete: denies}
			_, err = js.CreateStream(t.Context(), cfg)
			must(t, err)
			if got := readerOf(nc, stream).promptHeartbeat(t.Context()); got == denies {
				t.Errorf("with DenyDelete %v, promptHeartbeat returned %v", denies, got)
			}
		})
	}
}
