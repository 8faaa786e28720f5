//go:build unix

package kvregistry_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/natsconn"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

// The next node gets the lock of one that has crashed, hangs, leaves, or has lost its connection.
func TestLockMoves(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, natstest.Account()).URL()
	all := joinAll(t, url, 3)
	last := uint64(0)
	for what, end := range map[string]func(*natstest.Child){
		"crashes": (*natstest.Child).Kill,
		"hangs":   (*natstest.Child).Pause,
	} {
		p := startNode(t, url, what)
		p.Send("name")
		p.Await("locked")
		h, err := all[0].Holder(t.Context(), "name")
		if err != nil || h.Node != what || h.Fence <= last {
			t.Fatalf("the holder is %+v: %v", h, err)
		}
		last = h.Fence
		// The latest record in the bucket is then a deleted one.
		if err := all[1].Lock(t.Context(), "brief", 1, func(context.Context, *kvregistry.Term) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if list, err := all[0].Holders(t.Context()); err != nil || len(list) != 1 || list[0].Fence != h.Fence {
			t.Errorf("the holders are %+v: %v", list, err)
		}
		end(p)
		begin := time.Now()
		err = all[0].Lock(t.Context(), "name", 1, func(_ context.Context, l *kvregistry.Term) error {
			t.Log("it", what, "and the next one begins after", time.Since(begin))
			if l.Fence() <= last {
				t.Errorf("fence %d after %d", l.Fence(), last)
			}
			last = l.Fence()
			if what == "hangs" {
				p.Resume()
				if first, second := p.Next(), p.Next(); first != "not held" || second != kvregistry.ErrTermEnded.Error() {
					t.Errorf("the node that goes on says %q and %q", first, second)
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// A node gives up while its write waits for the other replicas. When they have it, the node gives the lock back.
func TestLateWriteOfALock(t *testing.T) {
	t.Parallel()
	leader, others := threeServers(t, "KV_catga-locks_test")
	a, b := join(t, leader.URL(), "a"), join(t, leader.URL(), "b")
	for _, o := range others {
		o.Pause()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	err := a.Lock(ctx, "name", 1, func(context.Context, *kvregistry.Term) error { return nil })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	pause(200 * time.Millisecond)
	for _, o := range others {
		o.Resume()
	}
	ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	begin := time.Now()
	if err := b.Lock(ctx, "name", 1, func(context.Context, *kvregistry.Term) error { return nil }); err != nil {
		t.Error(err)
	}
	if took := time.Since(begin); took > 5*time.Second {
		natstest.Latef(t, "the next node acquired the lock after %v, want at most 5 s", took)
	}
}

// A machine has a node and the NATS server with the leader of the store, and its network is cut. For a while,
// that server still answers, but it can no longer know who is alive.
func TestTrustNeedsAQuorum(t *testing.T) {
	t.Parallel()
	leader, others := threeServers(t, "KV_catga_test")
	n := newNode(t, natstest.Dial(t, leader.URL()), kvregistry.Config{Node: "n", Lease: 3 * time.Second})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the node is trusted", func() bool { return n.Trusted().Err() == nil })
	for _, o := range others {
		o.Pause()
	}
	select {
	case <-n.Trusted().Done():
	case <-time.After(9 * time.Second): // The leader has a lease of 3 s itself, and steps down only after 10 s.
		t.Error("the node still trusts itself")
	}
	for _, o := range others {
		o.Resume()
	}
	natstest.Eventually(t, "the node is trusted again", func() bool { return n.Trusted().Err() == nil })
}

// threeServers returns the server that leads a stream of the members, and the others.
func threeServers(t *testing.T, stream string) (leader *natstest.Server, others []*natstest.Server) {
	t.Helper()
	servers := natstest.StartCluster(t, 3).Servers
	first := newNode(t, natstest.Dial(t, servers[0].URL()), kvregistry.Config{Node: "first", Replicas: 3})
	if err := first.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(first.nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range servers {
		if o.Name() == s.CachedInfo().Cluster.Leader {
			leader = o
		} else {
			others = append(others, o)
		}
	}
	return leader, others
}

// A node asks for a free lock while its NATS server stands still, connects to another server, and gives back what it
// may have. Then the first server goes on and forwards the write. It must not count any more.
func TestVeryLateWriteOfALock(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	leader, others := threeServers(t, "KV_catga-locks_test")
	b := join(t, leader.URL(), "b")
	nc, err := natsconn.Connect(t.Context(), others[0].URL()+","+others[1].URL(), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	a := newNode(t, nc, kvregistry.Config{Node: "a"})
	if err := a.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the node is trusted", func() bool { return a.Trusted().Err() == nil })
	others[0].Pause()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := a.Lock(ctx, "name", 1, func(context.Context, *kvregistry.Term) error { return nil }); err == nil {
		t.Fatal("its server stands still, and it has the lock")
	}
	natstest.Eventually(t, "it has another server", func() bool { return nc.IsConnected() && nc.ConnectedServerName() != others[0].Name() })
	pause(time.Second)
	others[0].Resume()
	pause(time.Second)
	ctx, cancel = context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := b.Lock(ctx, "name", 1, func(context.Context, *kvregistry.Term) error { return nil }); err != nil {
		t.Error(err)
	}
}

// If the store refuses a lock, the node tries again ten times a second, and says why it failed. It does not take the
// lock for taken.
func TestRefusedLock(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	n := join(t, url, "n")
	js, err := jetstream.New(n.nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.Stream(t.Context(), "KV_catga-locks_test")
	if err != nil {
		t.Fatal(err)
	}
	cfg := s.CachedInfo().Config
	cfg.MaxMsgSize = 1
	if _, err := js.UpdateStream(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	before := n.nc.Stats().OutMsgs
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	err = n.Lock(ctx, "name", 1, func(context.Context, *kvregistry.Term) error { return nil })
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "message size exceeds") {
		t.Error(err)
	}
	if sent := n.nc.Stats().OutMsgs - before; sent > 40 {
		t.Errorf("%d messages in half a second", sent)
	}
	err = n.TryLock(t.Context(), "name", 1, 0, func(context.Context, *kvregistry.Term) error { return nil })
	if errors.Is(err, kvregistry.ErrLocked) || err == nil || !strings.Contains(err.Error(), "message size exceeds") {
		t.Error(err)
	}
}
