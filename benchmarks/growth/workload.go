package growth

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

const (
	callers   = 16 // goroutines that use the API concurrently
	workers   = 3  // nodes that share the work
	batchSize = 1000
)

var padding = strings.Repeat("x", 100)

// item is the message of most operations. The items of a trial are numbered from 0.
type item struct {
	N       int
	Padding string
}

// Kind implements cluster.Message.
func (item) Kind() string { return "item" }

// Returns implements cluster.Request.
func (item) Returns(int) {}

func newItem(n int) item { return item{N: n, Padding: padding} }

// itemName returns a key, ID or name that is unique to item n.
func itemName(n int) string { return fmt.Sprint("item-", n) }

// checklist verifies that each of the numbers from 0 to its size occurs. A number may occur again, because delivery is
// at least once; the extra work shows in the cost. It is safe for concurrent use.
type checklist struct {
	seen     []atomic.Bool
	missing  atomic.Int64
	complete chan struct{}
}

func newChecklist(size int) *checklist {
	c := &checklist{seen: make([]atomic.Bool, size), complete: make(chan struct{})}
	c.missing.Store(int64(size))
	return c
}

func (c *checklist) mark(n int) {
	if !c.seen[n].Swap(true) && c.missing.Add(-1) == 0 {
		close(c.complete)
	}
}

// verify fails if a number is missing.
func (c *checklist) verify() error {
	if missing := c.missing.Load(); missing > 0 {
		return fmt.Errorf("%d of %d items are missing", missing, len(c.seen))
	}
	return nil
}

// wait blocks until no number is missing.
func (c *checklist) wait(ctx context.Context) error {
	select {
	case <-c.complete:
	case <-ctx.Done():
		if err := c.verify(); err != nil {
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
	return nil
}

// registerHandler gives node a handler that marks each item.
func (c *checklist) registerHandler(node *cluster.Node) {
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
		c.mark(m.Body.N)
		return nil
	})
}

// registerEcho gives node a call handler that replies with the number of the item.
func registerEcho(node *cluster.Node) {
	cluster.HandleCall(node, func(_ context.Context, m *cluster.Msg[item]) (int, error) { return m.Body.N, nil })
}

// forEach calls f for each number from 0 to count, on a fixed number of goroutines.
func forEach(ctx context.Context, count int, f func(ctx context.Context, i int) error) error {
	var next atomic.Int64
	return runConcurrently(ctx, callers, func(ctx context.Context, _ int) error {
		for i := int(next.Add(1)) - 1; i < count && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
			if err := f(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// runConcurrently calls f for each number from 0 to count, each on its own goroutine. The first error cancels the rest.
func runConcurrently(ctx context.Context, count int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			if err := f(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// repeat calls f sequentially. It lifts the cost of a cheap operation above the noise.
func repeat(times int, f func() error) error {
	for range times {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// itemBatches yields count items in batches.
func itemBatches(count int) iter.Seq[[]cluster.Message] {
	return func(yield func([]cluster.Message) bool) {
		for first := 0; first < count; first += batchSize {
			batch := make([]cluster.Message, min(batchSize, count-first))
			for i := range batch {
				batch[i] = newItem(first + i)
			}
			if !yield(batch) {
				return
			}
		}
	}
}

// sendBatches stores count items with SendBatch.
func sendBatches(ctx context.Context, node *cluster.Node, to cluster.Target, count int, opts ...cluster.SendOption) error {
	for batch := range itemBatches(count) {
		if err := node.SendBatch(ctx, to, batch, opts...); err != nil {
			return err
		}
	}
	return nil
}

// sendEach stores count items with Send.
func sendEach(ctx context.Context, node *cluster.Node, count int, to func(i int) cluster.Target) error {
	return forEach(ctx, count, func(ctx context.Context, i int) error { return node.Send(ctx, to(i), newItem(i)) })
}

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

// sumOverview adds up one column of the overview over all kinds.
func sumOverview(ctx context.Context, node *cluster.Node, column func(cluster.KindOverview) int) (int, error) {
	overview, err := node.Overview(ctx)
	sum := 0
	for _, kind := range overview.Kinds {
		sum += column(kind)
	}
	return sum, err
}

// expectBacklog verifies the number of messages that wait for a worker.
func expectBacklog(ctx context.Context, node *cluster.Node, want int) error {
	got, err := sumOverview(ctx, node, func(k cluster.KindOverview) int { return k.Waiting })
	if err != nil {
		return err
	}
	return expect("backlog", got, want)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
