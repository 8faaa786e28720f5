package read

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestHedgesOfALargeClusterAvoidAWildcard(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		isWildcard := func(s *nats.Subscription) bool { return strings.HasSuffix(s.Subject, "*") }

		for _, c := range []struct {
			members, hedges   int
			isPaced           bool
			wantWildcard      bool
			wantSubscriptions int
		}{
			{members: 32, hedges: 4, wantWildcard: true, wantSubscriptions: 2},
			{members: 200, hedges: 1, wantSubscriptions: 2},
			{members: 200, hedges: 4, wantWildcard: true, wantSubscriptions: 3},
			{members: 200, hedges: 3, isPaced: true, wantSubscriptions: 4},
		} {
			natsio.PacerOf(nc).SetMembers(t, c.members)
			x := newExchange(readerOf(nc, "S"), []Query{{Seq: 1}})
			x.isPaced = c.isPaced
			for range 1 + c.hedges {
				must(t, x.sendOutstanding())
			}

			if got := slices.ContainsFunc(x.subs, isWildcard); got != c.wantWildcard || len(x.subs) != c.wantSubscriptions {
				t.Errorf("%+v: got %d subscriptions, and a wildcard: %t", c, len(x.subs), got)
			}
			x.unsubscribe()
		}
	})
}

func TestShortReadSamplesNoReplicas(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		js, s := createStream(t, nc, jetstream.StreamConfig{Storage: jetstream.MemoryStorage})
		fillStream(t, js, s)
		last, _, err := Last(t.Context(), nc, "S", ">")
		must(t, err)
		readerOf(nc, "S").updateFacts(func(o *streamFacts) { o.laggingUntil = time.Now().Add(laggingPeriod) })

		before := nc.Stats().OutMsgs
		messages := 0
		for _, err := range All(t.Context(), nc, "S", Query{Seq: last.Seq, NextBySubj: ">", Batch: 100}) {
			must(t, err)
			messages++
		}
		if requests := nc.Stats().OutMsgs - before; messages != 1 || requests != 2 {
			t.Errorf("got %d messages with %d requests, want 1 with 2", messages, requests)
		}
	})
}
