package write

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const testBucket = wire.Bucket("catga_test") // Only a stream of a cluster gets the prompts that spare a read the wait for a heartbeat.

// replicated is a bucket on three servers.
type replicated struct {
	*natstest.Cluster
	t                *testing.T
	leader, follower *natstest.Server
	js               jetstream.JetStream // connected to the follower
}

func newReplicated(t *testing.T, maxMsgs int64) *replicated {
	t.Helper()
	r := &replicated{Cluster: natstest.StartPartitionable(t, 3), t: t}
	r.connect(r.Servers[0])
	natstest.Eventually(t, "the stream has a leader", func() bool {
		_, _ = r.js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: testBucket.Stream(), Subjects: []string{testBucket.KeySubject(">")}, Replicas: 3,
			AllowDirect: true, MaxMsgsPerSubject: 1, MaxMsgs: maxMsgs, Discard: jetstream.DiscardNew,
		})
		info, err := read.CurrentInfo(t.Context(), r.js, testBucket.Stream())
		if err == nil {
			i := slices.IndexFunc(r.Servers, func(s *natstest.Server) bool { return s.Name() == info.Cluster.Leader })
			r.leader, r.follower = r.Servers[i], r.Servers[(i+1)%3]
		}
		return err == nil
	})
	r.connect(r.follower)
	return r
}

func (r *replicated) connect(s *natstest.Server, opts ...nats.Option) {
	js, err := jetstream.New(natstest.Dial(r.t, s.URL(), opts...))
	must(r.t, err)
	r.js = js
}

func (r *replicated) put(key string, opts ...Option) (seq uint64, err error) {
	id := WithID(rand.Text())
	err = natsio.Retry(r.t.Context(), nil, func(ctx context.Context) error {
		ack, err := Publish(ctx, r.js, nats.NewMsg(testBucket.KeySubject(key)), append(opts, id)...)
		if err == nil {
			seq = ack.Sequence
		}
		return err
	})
	return seq, err
}

// The old leader is full and has other revisions, so it refuses everything that its successor accepts.
func TestRivalLeaderIsNotBelieved(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const keys = 20
	r := newReplicated(t, keys)
	nc := r.js.Conn()
	for i := range keys {
		_, err := r.put(fmt.Sprint(i))
		must(t, err)
	}
	defer r.Partition(r.leader, false)()
	must(t, natsio.Retry(t.Context(), nil, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		_, err := Purge(ctx, nc, testBucket.Stream(), "", 0)
		return err
	}))
	r.HealExceptRaft(r.leader)
	natstest.Eventually(t, "two leaders answer", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		m := nats.NewMsg(testBucket.KeySubject("probe"))
		IfRevision(1)(m.Header)
		replies := 0
		return natsio.CollectReplies(ctx, nc, m, func(*nats.Msg) bool { replies++; return replies < 2 }) == nil
	})
	for i := range keys {
		key := fmt.Sprint(i)
		seq, err := r.put(key, []Option{IfRevision(0), IfStream(testBucket.Stream())}[i%2])
		if err != nil {
			natstest.Violationf(t, "key %s was refused: %v", key, err)
		}
		m, _, err := read.Get(t.Context(), nc, testBucket.Stream(), read.Query{LastBySubj: testBucket.KeySubject(key)})
		if err == nil && m.Seq != seq {
			natstest.Violationf(t, "key %s has revision %d, want %d", key, m.Seq, seq)
		}
		if _, err := r.put(key, IfRevision(0)); !natsio.IsRevisionConflict(err) {
			t.Errorf("a real conflict returned %v", err)
		}
	}
	if _, err := r.put("one-too-many"); !natsio.IsFull(err) || natsio.MayBeStored(err) {
		t.Errorf("a stream that is really full returned %v", err)
	}
}

// roundTrip is long enough to drown out the noise of a busy machine.
const roundTrip = 200 * time.Millisecond

// slowDialer delays what a client sends by roundTrip.
type slowDialer struct{}

func (slowDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(context.Background(), network, address)
	sent := make(chan struct{})
	close(sent)
	return &slowConn{conn, sent}, err
}

type slowConn struct {
	net.Conn
	sent chan struct{} // closed after the latest write
}

func (c *slowConn) Write(b []byte) (int, error) {
	data, before, sent := bytes.Clone(b), c.sent, make(chan struct{})
	c.sent = sent
	time.AfterFunc(roundTrip, func() {
		defer close(sent)
		<-before
		_, _ = c.Conn.Write(data)
	})
	return len(b), nil
}

func TestRoundTripsOfReadsAndConflicts(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	r := newReplicated(t, 0)
	var old uint64
	for _, key := range []string{"key", "key", "other"} {
		seq, err := r.put(key)
		must(t, err)
		old = cmp.Or(old, seq)
	}
	r.connect(r.follower, nats.SetCustomDialer(slowDialer{}))
	get := func(q read.Query, want bool) func() bool {
		return func() bool {
			_, ok, err := read.Get(t.Context(), r.js.Conn(), testBucket.Stream(), q)
			return ok == want && err == nil
		}
	}
	conflict := func(revision uint64) func() bool {
		return func() bool {
			_, err := r.put("key", IfRevision(revision))
			return natsio.IsRevisionConflict(err)
		}
	}
	operations := map[string]func() bool{
		"value":            get(read.Query{LastBySubj: testBucket.KeySubject("key")}, true),
		"absence":          get(read.Query{LastBySubj: testBucket.KeySubject("none")}, false),
		"end of a subject": get(read.Query{Seq: 3, NextBySubj: testBucket.KeySubject("key")}, false),
		"changed revision": conflict(old),
		"taken key":        conflict(0),
	}
	// rank says which of five results, in ascending order, must be within the limit.
	measure := func(state string, limit, rank int) {
		for name, operation := range operations {
			natstest.Eventually(t, name+" is answered", operation)
			var trips []int
			surplus := roundTrip // the least time beyond whole round trips, which a fixed wait would raise
			for range 5 {
				start := time.Now()
				if !operation() {
					t.Errorf("%s, %s: the result is wrong", state, name)
				}
				took := time.Since(start)
				trips = append(trips, int(took/roundTrip))
				surplus = min(surplus, took%roundTrip)
			}
			t.Logf("%s, %s: %v round trips and %v", state, name, trips, surplus)
			if surplus >= natsio.RetryDelay/2 {
				t.Errorf("%s, %s: want no fixed wait", state, name)
			}
			if slices.Sort(trips); trips[rank] > limit {
				t.Errorf("%s, %s: want at most %d", state, name, limit)
			}
		}
	}
	measure("healthy", 1, 2)
	r.leader.Kill()
	measure("one server down", 3, 0) // Jitter can make a proof of the quorum come too early, and repeat it.
}

func TestPublishWorksWhileTheConnectionDrains(t *testing.T) {
	js, _ := newStream(t)
	nc := js.Conn()
	draining, result := make(chan struct{}), make(chan error)
	_, err := nc.Subscribe("work", func(*nats.Msg) {
		<-draining
		_, err := Publish(t.Context(), js, nats.NewMsg("s"))
		result <- err
	})
	must(t, errors.Join(err, nc.Publish("work", nil), nc.Flush(), nc.Drain()))
	close(draining)
	must(t, <-result)
}
