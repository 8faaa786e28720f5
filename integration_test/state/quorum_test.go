package state_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// findLeader returns the index of the server that leads a stream.
func findLeader(t *testing.T, c *natstest.Cluster, stream string) int {
	t.Helper()
	js, err := jetstream.New(natstest.Dial(t, c.URL()))
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	return slices.IndexFunc(c.Servers, func(srv *natstest.Server) bool { return srv.Name() == s.CachedInfo().Cluster.Leader })
}

// isolateLeader suspends all servers except the leader of a stream. It calls connect with a node at that leader first.
func isolateLeader(t *testing.T, c *natstest.Cluster, stream string, connect func(*cluster.Node)) {
	t.Helper()
	leader := c.Servers[findLeader(t, c, stream)]
	connect(newNode(t, leader.URL()))
	for _, srv := range c.Servers {
		if srv != leader {
			srv.Pause()
			t.Cleanup(srv.Resume)
		}
	}
}

func newNode(t *testing.T, url string) *cluster.Node {
	t.Helper()
	n, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// A leader without a quorum still answers reads, although its peers may have replaced the value. A call that writes nothing
// must not trust such a read.
func TestDecisionNeedsAQuorum(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	errNoMoney := errors.New("no money")
	refuse := func(*account) error { return errNoMoney }
	s := accounts(t, natstest.Dial(t, c.URL()))
	if _, err := s.Update(t.Context(), "ann", refuse); !errors.Is(err, errNoMoney) {
		t.Fatal(err)
	}
	if err := s.Delete(t.Context(), "bob"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Update(t.Context(), "ann", pay(1)); err != nil {
		t.Fatal(err)
	}
	for change, err := range s.Watch(t.Context()) {
		if change.Key != "ann" || err != nil {
			t.Errorf("the confirmation is visible: %+v, %v", change, err)
		}
		break
	}

	isolateLeader(t, c, "KV_"+bucket, func(n *cluster.Node) {
		var err error
		if s, err = state.Open[account](t.Context(), n, "accounts"); err != nil {
			t.Fatal(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var deleting sync.WaitGroup
	defer deleting.Wait()
	deleting.Go(func() {
		if err := s.Delete(ctx, "bob"); err == nil {
			t.Error("Delete succeeds without a quorum")
		}
	})
	if _, err := s.Update(ctx, "ann", refuse); err == nil || errors.Is(err, errNoMoney) || errors.Is(err, cluster.ErrUnknown) {
		t.Errorf("Update without a quorum: %v", err)
	}
}

func TestGetNeedsAQuorum(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	s := accounts(t, natstest.Dial(t, c.URL()))
	if _, err := s.Update(t.Context(), "ann", pay(1)); err != nil {
		t.Fatal(err)
	}
	isolateLeader(t, c, "KV_"+bucket, func(n *cluster.Node) {
		var err error
		if s, err = state.Open[account](t.Context(), n, "accounts"); err != nil {
			t.Fatal(err)
		}
	})
	time.Sleep(4 * time.Second) // From now on, the peers could have a leader of their own, and another value.
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if a, err := s.Get(ctx, "ann"); err == nil || errors.Is(err, state.ErrNotFound) {
		t.Errorf("Get without a quorum: %+v, %v", a, err)
	}
}

// A deposed leader refuses a write faster than its successor can commit it.
func TestUpdateIsAppliedOnceBesideADeposedLeader(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartPartitionable(t, 3)
	first := accounts(t, natstest.Dial(t, c.URL()))
	if _, err := first.Update(t.Context(), "ann", pay(1)); err != nil {
		t.Fatal(err)
	}
	leader := findLeader(t, c, "KV_"+bucket)
	s := accounts(t, natstest.Dial(t, c.Servers[(leader+1)%3].URL()))

	// The old leader misses a change of one key and the creation of another.
	defer c.Partition(c.Servers[leader], false)()
	keys := []string{"ann", "bob"}
	for _, key := range keys {
		natstest.Eventually(t, "the new leader accepts a write", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			_, err := s.Update(ctx, key, func(a *account) error { a.Cents = 0; return nil })
			return err == nil
		})
	}
	c.HealExceptRaft(c.Servers[leader])
	for want, end := 1, time.Now().Add(3*time.Second); time.Now().Before(end); want++ {
		for _, key := range keys {
			a, err := s.Update(t.Context(), key, pay(1))
			if errors.Is(err, cluster.ErrUnknown) { // The old leader has answered first in every attempt.
				a, err = s.Get(t.Context(), key)
			}
			if err != nil {
				t.Fatal(err)
			}
			if a.Cents != want {
				natstest.Violationf(t, "%s has %d cents after %d updates", key, a.Cents, want)
				return
			}
		}
	}
}

func TestFullBucketStillConfirmsADecision(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	errNoMoney := errors.New("no money")
	refuse := func(*account) error { return errNoMoney }
	nc := natstest.Dial(t, c.URL())
	s := accounts(t, nc)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), "KV_"+bucket)
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxBytes = 1
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Update(t.Context(), "ann", pay(1)); !errors.Is(err, cluster.ErrFull) {
		t.Fatalf("a change: %v", err)
	}
	if _, err := s.Update(t.Context(), "ann", refuse); !errors.Is(err, errNoMoney) {
		t.Errorf("a refusal: %v", err)
	}

	isolateLeader(t, c, config.Name, func(n *cluster.Node) {
		if s, err = state.Open[account](t.Context(), n, "accounts"); err != nil {
			t.Fatal(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
	defer cancel()
	if _, err := s.Update(ctx, "ann", refuse); err == nil || errors.Is(err, errNoMoney) {
		t.Errorf("a refusal without a quorum: %v", err)
	}
}

func TestCancelOfAnUnknownJobNeedsAQuorum(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	n := newNode(t, c.URL())
	if err := jobs.Cancel(t.Context(), n, "x"); !errors.Is(err, jobs.ErrNotFound) {
		t.Fatal(err)
	}
	isolateLeader(t, c, "KV_catga-jobs_shop", func(atLeader *cluster.Node) { n = atLeader })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := jobs.Cancel(ctx, n, "x"); err == nil || errors.Is(err, jobs.ErrNotFound) {
		t.Errorf("Cancel without a quorum: %v", err)
	}
}

func TestListsNeedAQuorum(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	n := newNode(t, c.URL())
	if err := jobs.Cancel(t.Context(), n, "x"); !errors.Is(err, jobs.ErrNotFound) { // This creates the bucket.
		t.Fatal(err)
	}
	isolateLeader(t, c, "KV_catga-jobs_shop", func(atLeader *cluster.Node) { n = atLeader })
	time.Sleep(4 * time.Second) // By now, the other servers could have elected a leader and stored jobs.
	for name, list := range map[string]func(context.Context) error{
		"jobs.Count":  func(ctx context.Context) error { _, err := jobs.Count(ctx, n, jobs.Filter{}); return err },
		"Streams.Get": func(ctx context.Context) error { _, err := n.Streams().Get(ctx, "jobs"); return err },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		if err := list(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s without a quorum: %v", name, err)
		}
		cancel()
	}
}
