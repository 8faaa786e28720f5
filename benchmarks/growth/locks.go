package growth

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

var lockOperations = []operation{
	{
		name: "lock_names", size: 10_000, unit: "locks", run: measureLockNames,
		note: "acquire and release each lock, 16 at a time",
	},
	{
		name: "lock_held", size: 3000, unit: "locks", run: measureHeldLocks,
		note: "hold all locks together, list the Holders, release",
	},
	{
		name: "lock_waiters", size: 3000, unit: "callers", run: measureLockWaiters,
		note: "callers on 3 nodes wait for one lock",
	},
	{
		name: "lead", size: 1000, unit: "elections", run: measureElections,
		note: "3 candidates join, and each election gets a leader",
	},
}

func measureLockNames(ctx context.Context, t *trial) error {
	nodes, err := t.joinMany(ctx, workers, nil)
	if err != nil {
		return err
	}
	acquired := newChecklist(t.size)
	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			return nodes[i%workers].Lock(ctx, itemName(i), func(context.Context, cluster.Term) error {
				acquired.mark(i)
				return nil
			})
		})
	})
	if err != nil {
		return err
	}
	return acquired.verify()
}

// expectHolders verifies how many names of items have a holder.
func expectHolders(ctx context.Context, node *cluster.Node, want int) error {
	holders, err := node.Holders(ctx)
	if err != nil {
		return err
	}
	got := 0
	for _, holder := range holders {
		if !strings.HasPrefix(holder.Name, "catga.") {
			got++
		}
	}
	return expect("holders", got, want)
}

func measureHeldLocks(ctx context.Context, t *trial) error {
	nodes, err := t.joinMany(ctx, workers, nil)
	if err != nil {
		return err
	}
	acquired, release := newChecklist(t.size), make(chan struct{})
	return t.measure(func() error {
		return runConcurrently(ctx, t.size+1, func(ctx context.Context, i int) error {
			if i < t.size {
				return nodes[i%workers].Lock(ctx, itemName(i), func(context.Context, cluster.Term) error {
					acquired.mark(i)
					<-release
					return nil
				})
			}
			defer close(release)
			if err := acquired.wait(ctx); err != nil {
				return err
			}
			return expectHolders(ctx, nodes[0], t.size)
		})
	})
}

func measureLockWaiters(ctx context.Context, t *trial) error {
	nodes, err := t.joinMany(ctx, workers, nil)
	if err != nil {
		return err
	}
	acquired := newChecklist(t.size)
	var lastFence atomic.Uint64
	err = t.measure(func() error {
		return runConcurrently(ctx, t.size, func(ctx context.Context, i int) error {
			return nodes[i%workers].Lock(ctx, "shared", func(_ context.Context, term cluster.Term) error {
				if lastFence.Swap(term.Fence()) >= term.Fence() {
					return errors.New("the fencing token did not increase")
				}
				acquired.mark(i)
				return nil
			})
		})
	})
	if err != nil {
		return err
	}
	return acquired.verify()
}

func measureElections(ctx context.Context, t *trial) error {
	bystander, err := t.join(ctx, "bystander", nil) // creates the streams
	if err != nil {
		return err
	}
	elected := newChecklist(t.size)
	err = t.measure(func() error {
		err := runConcurrently(ctx, workers, func(ctx context.Context, n int) error {
			_, err := t.join(ctx, itemName(n), func(node *cluster.Node) {
				for i := range t.size {
					cluster.Lead(node, itemName(i), func(ctx context.Context, _ cluster.Term) error {
						elected.mark(i)
						<-ctx.Done()
						return nil
					})
				}
			})
			return err
		})
		if err != nil {
			return err
		}
		return elected.wait(ctx)
	})
	if err != nil {
		return err
	}
	return expectHolders(ctx, bystander, t.size)
}
