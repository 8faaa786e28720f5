package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// holdLock acquires a lock, keeps it until its term ends, and then delivers the result of Lock.
func holdLock(t *testing.T, n *cluster.Node, name string) <-chan error {
	t.Helper()
	held, result := make(chan struct{}), make(chan error, 1)
	go func() {
		result <- n.Lock(t.Context(), name, func(ctx context.Context, _ cluster.Term) error {
			close(held)
			<-ctx.Done()
			return nil
		}, cluster.WaitAtMost(time.Second))
	}()
	select {
	case <-held:
	case err := <-result:
		t.Fatal(err)
	}
	return result
}

func listLockNames(t *testing.T, n *cluster.Node) (names []string) {
	t.Helper()
	holders, err := n.Holders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range holders {
		names = append(names, h.Name)
	}
	return names
}

func TestLockNamesAreAnyText(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		s := newScrapers(t)
		n := s.join(cluster.Config{Node: "a"}, []string{"db"})
		s.Settle()
		names := []string{
			"order:17", "order=3A17", "a", "a.0", "a.*", "a.>", "a..b", ".", " \r\n", "\xff", "größe",
			"scrape.db", "catga.=task.scrape.db", strings.Repeat("k", 3000),
		}
		for _, name := range names {
			holdLock(t, n, name)
			for h := range n.WatchHolder(t.Context(), name) {
				if h.Node != "a" {
					t.Errorf("%.20q is held by %q", name, h.Node)
				}
				break
			}
		}
		slices.Sort(names)
		if got := listLockNames(t, n); !slices.Equal(got, names) {
			t.Errorf("listed %.30q", got)
		}
	})
}

func TestLocksOfADeadNodeDisappear(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		gateway, web := c.Join(cluster.Config{Node: "gateway", Forget: time.Second}, nil), c.Node("web", nil)
		holdLock(t, web, "kept")
		before := gateway.Conn().NumSubscriptions()
		for i := range 250 {
			holdLock(t, gateway, fmt.Sprint("session:", i))
		}
		if added, listed := gateway.Conn().NumSubscriptions()-before, len(listLockNames(t, web)); added > 20 || listed != 251 {
			t.Errorf("%d locks are listed, and need %d subscriptions", listed, added)
		}
		c.Kill("gateway")
		time.Sleep(15 * time.Second) // A new node first waits for everyone's heartbeat.
		if got := listLockNames(t, web); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("still held: %q", got)
		}

		bucket := wire.Cluster(web.Cluster()).Bucket(wire.Locks)
		stored, _, err := read.Count(t.Context(), web.Conn(), bucket.Stream(), read.Query{Seq: 1, NextBySubj: bucket.KeySubject("*.>")})
		if err != nil || stored != 1 {
			t.Errorf("the bucket has %d locks (%v), want 1", stored, err)
		}
	})
}

func TestDeadNodeIsNoHolderBeforeThePurge(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		web := c.Node("web", nil)
		holdLock(t, c.Node("gateway", nil), "session")
		next, stop := iter.Pull(web.WatchHolder(t.Context(), "session"))
		defer stop()
		next()

		c.Kill("gateway")
		if err := web.Wait(t.Context(), func(v cluster.View) bool { return len(v.Offline) == 1 }); err != nil {
			t.Fatal(err)
		}
		died := time.Now()

		if got, err := web.Holder(t.Context(), "session"); err != nil || got.Node != "" {
			t.Errorf("Holder() = %+v, %v, want nobody", got, err)
		}
		if got := listLockNames(t, web); len(got) > 0 {
			t.Errorf("Holders() lists %q, want nothing", got)
		}
		if got, _ := next(); got.Node != "" || time.Since(died) > 0 {
			t.Errorf("WatchHolder() yields %+v after %v, want nobody immediately", got, time.Since(died))
		}
	})
}

func TestLostLocksAreReportedAndRecoverTogether(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("a", nil)
		var results []<-chan error
		for i := range 400 {
			results = append(results, holdLock(t, n, fmt.Sprint("device:", i)))
		}
		c.SetLatency(10 * time.Millisecond)
		c.Cut()
		for _, result := range results {
			if err := <-result; !errors.Is(err, cluster.ErrTermEnded) {
				t.Fatalf("Lock has returned %v", err)
			}
		}
		c.Heal()
		time.Sleep(8 * time.Second) // One lock at a time would take over 30 s.
		c.SetLatency(0)
		if got := listLockNames(t, n); len(got) > 0 {
			t.Errorf("%d locks are still taken", len(got))
		}
	})
}

func TestLeaveStopsHandlersAndThenHolders(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var drained, flushed atomic.Bool
		a := c.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[whoami]) error {
				time.Sleep(3 * time.Second)
				drained.Store(true)
				return nil
			})
		})
		b := c.Node("b", nil)
		results := make(chan error, 3)
		results <- b.Send(t.Context(), cluster.Any(), whoami{})
		go func() {
			results <- a.Lock(t.Context(), "export", func(ctx context.Context, _ cluster.Term) error {
				<-ctx.Done()
				if !drained.Load() {
					return errors.New("the holder was canceled while a handler was running")
				}
				time.Sleep(3 * time.Second)
				flushed.Store(true)
				return nil
			})
		}()
		time.Sleep(time.Second)
		go func() { results <- a.Leave(t.Context()) }()
		err := b.Lock(t.Context(), "export", func(context.Context, cluster.Term) error {
			if !flushed.Load() {
				return errors.New("two holders overlap")
			}
			return nil
		})
		if err := errors.Join(err, <-results, <-results, <-results); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaveInsideLock(t *testing.T) {
	for name, c := range map[string]struct {
		passesOwnContext bool
		timeout, within  time.Duration
	}{
		"own context":    {true, time.Hour, time.Second},
		"other context":  {false, time.Hour, 11 * time.Second},
		"short deadline": {false, 2 * time.Second, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				n, begin := clustertest.New(t).Node("a", nil), time.Now()
				leave := func(ctx context.Context, _ cluster.Term) error {
					if !c.passesOwnContext {
						ctx = t.Context()
					}
					ctx, cancel := context.WithTimeout(ctx, c.timeout)
					defer cancel()
					return n.Leave(ctx)
				}
				err := n.Lock(t.Context(), "outer", func(ctx context.Context, _ cluster.Term) error {
					return n.Lock(ctx, "inner", leave)
				})
				if err != nil || time.Since(begin) > c.within {
					t.Errorf("after %v: %v", time.Since(begin), err)
				}
			})
		})
	}
}
