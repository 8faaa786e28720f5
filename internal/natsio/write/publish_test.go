package write

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
)

func TestPublishWaitsForAnEarlierWrite(t *testing.T) {
	const (
		replicating = `{"error":{"code":400,"err_code":10164}}`
		conflict    = `{"error":{"code":400,"err_code":10071}}`
		stored      = `{"stream":"S","seq":1}`
	)
	for name, c := range map[string]struct {
		verdict string // the leader's reply after the first 10 ms
		within  time.Duration
		isRight func(error) bool
	}{
		"committed": {conflict, 50 * time.Millisecond, natsio.IsRevisionConflict},
		"discarded": {stored, 50 * time.Millisecond, func(err error) bool { return err == nil }},
		"undecided": {replicating, 3 * time.Second, isUndecided},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				js, err := jetstream.New(nc)
				must(t, err)
				start := time.Now()
				leader, err := nc.Subscribe("key", func(m *nats.Msg) {
					reply := c.verdict
					if time.Since(start) < 10*time.Millisecond {
						reply = replicating
					}
					_ = m.Respond([]byte(reply))
				})
				must(t, err)
				_, err = Publish(t.Context(), js, nats.NewMsg("key"), IfRevision(0))
				requests, _ := leader.Delivered()
				if !c.isRight(err) || time.Since(start) > c.within || requests > 100 {
					t.Errorf("got %v after %v and %d requests", err, time.Since(start), requests)
				}
			})
		})
	}
}

func isUndecided(err error) bool {
	return err != nil && !natsio.IsRevisionConflict(err) && !natsio.IsPermanent(err)
}

func TestUncommittedWriteIsNoConflict(t *testing.T) {
	const stream, key = "KV_b", "$KV.b.key" // A refusal is confirmed in the stream that its subject implies.
	c := natstest.StartPartitionable(t, 3)
	js, err := jetstream.New(natstest.Dial(t, c.URL()))
	must(t, err)
	var info *jetstream.StreamInfo
	natstest.Eventually(t, "the stream has a leader", func() bool {
		_, _ = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{key}, Replicas: 3})
		info, err = read.CurrentInfo(t.Context(), js, stream)
		return err == nil
	})
	leader := c.Servers[slices.IndexFunc(c.Servers, func(s *natstest.Server) bool { return s.Name() == info.Cluster.Leader })]
	js, err = jetstream.New(natstest.Dial(t, leader.URL()))
	must(t, err)
	defer c.Partition(leader, true)()
	for range 2 { // The second write meets the first.
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		_, err := Publish(ctx, js, nats.NewMsg(key), IfRevision(0))
		cancel()
		if !isUndecided(err) {
			t.Errorf("a leader without a quorum returned %v, want a transient error", err)
		}
	}
}
