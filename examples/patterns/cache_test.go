package patterns_test

import (
	"context"
	"sync"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

type Invalidate struct{ Key string }

func (Invalidate) Kind() string { return "cache.invalidate" }

// Cache stores an entry before it loads the value, so that an invalidation also discards a load in progress.
//
// Call Register before the node joins, and Invalidate after each write to your database. Set Config.OnMissedBroadcasts
// to Clear. A disconnected node serves old entries until it is back. If a crash between the write and Invalidate
// matters, send the message in the transaction, with package sqltx.
type Cache struct{ entries sync.Map }

func (c *Cache) Get(key string, load func() (string, error)) (string, error) {
	entry, _ := c.entries.LoadOrStore(key, sync.OnceValues(load))
	value, err := entry.(func() (string, error))()
	if err != nil {
		c.entries.Delete(key)
	}
	return value, err
}

func (c *Cache) Clear() { c.entries.Clear() }

func (c *Cache) Register(node *cluster.Node) {
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[Invalidate]) error {
		c.entries.Delete(m.Body.Key)
		return nil
	})
}

func (c *Cache) Invalidate(ctx context.Context, node *cluster.Node, key string) error {
	c.entries.Delete(key)
	return node.Send(ctx, cluster.Others(), Invalidate{key}, cluster.AllowOffline())
}

func TestCacheInvalidation(t *testing.T) {
	for _, size := range []int{1, 2, 10} {
		clustertest.FakeTime(t, func(t *testing.T) {
			c := clustertest.New(t)
			caches := make([]Cache, size)
			var last *cluster.Node
			for i := range caches {
				last = c.Join(cluster.Config{OnMissedBroadcasts: caches[i].Clear}, caches[i].Register)
			}
			expect := func(stored, want string) {
				for i := range caches {
					if got, err := caches[i].Get("tea", func() (string, error) { return stored, nil }); got != want || err != nil {
						t.Errorf("cache %d of %d has %q, %v, want %q", i+1, size, got, err, want)
					}
				}
			}
			expect("old", "old")
			expect("new", "old")
			if err := caches[size-1].Invalidate(t.Context(), last, "tea"); err != nil {
				t.Fatal(err)
			}
			c.Settle()
			expect("new", "new")
		})
	}
}
