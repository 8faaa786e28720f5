package msgstore_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// The leader stores a message and a batch, their acks never arrive, and then it steps down.
func TestResendAfterElection(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3)
	s, operator := open(t, servers.URL(), msgstore.Config{Node: "a"}), open(t, servers.URL(), msgstore.Config{Node: "b"})
	lossy := &ackLosingJetStream{JetStream: s.JS}
	s.JS = lossy
	countMessages := func() uint64 {
		info, err := read.CurrentInfo(t.Context(), operator.JS, s.Stream(msgstore.Work))
		if err != nil {
			return 0
		}
		return info.State.Msgs
	}

	m := msgstore.Message{To: msgstore.Any, Kind: "k"}
	var sends sync.WaitGroup
	errs := make([]error, 2)
	sends.Go(func() { errs[0] = s.Send(t.Context(), m) })
	sends.Go(func() { errs[1] = errors.Join(s.SendBatch(t.Context(), slices.Repeat([]msgstore.Message{m}, 3))...) })
	natstest.Eventually(t, "the messages are stored", func() bool { return countMessages() == 4 })
	must(operator.NC.Request("$JS.API.STREAM.LEADER.STEPDOWN."+s.Stream(msgstore.Work), nil, 10*time.Second))
	sends.Wait()

	if err := errors.Join(errs...); err != nil {
		t.Error(err)
	}
	if lossy.timedOut.Load() {
		t.Error("a message was resent only after its timeout")
	}
	if n := countMessages(); n > 4 {
		natstest.Violationf(t, "4 messages were stored %d times", n)
	}
}

// ackLosingJetStream loses the acks of the first synchronous publish and of all asynchronous ones.
type ackLosingJetStream struct {
	jetstream.JetStream
	lost, timedOut atomic.Bool
}

func (j *ackLosingJetStream) PublishMsg(ctx context.Context, m *nats.Msg, opts ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	ack, err := j.JetStream.PublishMsg(ctx, m, opts...)
	if j.lost.Swap(true) {
		return ack, err
	}
	<-ctx.Done()
	j.timedOut.Store(errors.Is(ctx.Err(), context.DeadlineExceeded))
	return nil, ctx.Err()
}

func (j *ackLosingJetStream) PublishMsgAsync(m *nats.Msg, _ ...jetstream.PublishOpt) (jetstream.PubAckFuture, error) {
	failed := make(chan error, 1)
	time.AfterFunc(20*time.Second, func() {
		j.timedOut.Store(true)
		failed <- jetstream.ErrAsyncPublishTimeout
	})
	return lostAck{failed: failed}, j.Conn().PublishMsg(m)
}

type lostAck struct {
	jetstream.PubAckFuture
	failed chan error
}

func (lostAck) Ok() <-chan *jetstream.PubAck { return nil }
func (a lostAck) Err() <-chan error          { return a.failed }
