package growth

import (
	"cmp"
	"context"
	"fmt"

	"github.com/catga/catga-go/state"
)

var stateOperations = []operation{
	{name: "state_update", size: 100_000, unit: "keys", note: "Update creates each key", run: measureUpdate},
	{
		name: "state_contended", size: 5000, unit: "updates", run: measureContendedUpdate,
		note: "16 callers Update one key",
	},
	{name: "state_get_delete", size: 20_000, unit: "keys", note: "Get and Delete each key", run: measureGetAndDelete},
	{
		name: "state_all", size: 100_000, unit: "keys", run: measureAll,
		note: "All, 3 times, after one key was overwritten",
	},
	{
		name: "state_range", size: 100_000, unit: "keys", run: measureRange, factor: 100,
		note: "Range reads all keys in pages of 50, and a key changes before every tenth page",
	},
	{
		name: "state_transact", size: 20_000, unit: "keys", run: measureTransact, factor: 100,
		note: "each transaction reads a shared key, and rewrites one with KeepTTL",
	},
	{
		name: "state_watch", size: 100_000, unit: "keys", run: measureWatch,
		note: "Watch yields all keys, then changes to a tenth of them",
	},
}

// openStore returns a store that holds count items under their names.
func openStore(ctx context.Context, t *trial, count int) (*state.Store[item], error) {
	node, err := t.join(ctx, "owner", nil)
	if err != nil {
		return nil, err
	}
	store, err := state.Open[item](ctx, node, "items")
	if err != nil {
		return nil, err
	}
	return store, putItems(ctx, store, count, 0)
}

// putItems sets the first count keys. The item under the name of i gets the number offset+i.
func putItems(ctx context.Context, store *state.Store[item], count, offset int) error {
	return forEach(ctx, count, func(ctx context.Context, i int) error {
		_, err := store.Update(ctx, itemName(i), func(it *item) error {
			*it = newItem(offset + i)
			return nil
		})
		return err
	})
}

// expectItems verifies with All that the store holds exactly count items under their names.
func expectItems(ctx context.Context, store *state.Store[item], count int) error {
	all, err := store.All(ctx)
	if err != nil {
		return err
	}
	for key, it := range all {
		if err := expect("key", key, itemName(it.N)); err != nil {
			return err
		}
	}
	return expect("keys", len(all), count)
}

func measureUpdate(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, 0)
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return putItems(ctx, store, t.size, 0) }); err != nil {
		return err
	}
	return expectItems(ctx, store, t.size)
}

func measureContendedUpdate(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, 0)
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, _ int) error {
			_, err := store.Update(ctx, "counter", func(it *item) error {
				it.N++
				return nil
			})
			return err
		})
	})
	if err != nil {
		return err
	}
	counter, err := store.Get(ctx, "counter")
	if err != nil {
		return err
	}
	return expect("counter", counter.N, t.size)
}

func measureGetAndDelete(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, t.size)
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			it, err := store.Get(ctx, itemName(i))
			if err != nil {
				return err
			}
			if err := expect("item", it.N, i); err != nil {
				return err
			}
			return store.Delete(ctx, itemName(i))
		})
	})
	if err != nil {
		return err
	}
	return expectItems(ctx, store, 0)
}

func measureAll(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, t.size)
	if err != nil {
		return err
	}
	// A gap in the middle of the stream disables a fast path of the server, and every real store has such gaps.
	if _, err := store.Update(ctx, itemName(t.size/2), func(it *item) error { it.Padding = ""; return nil }); err != nil {
		return err
	}
	return t.measure(func() error {
		return repeat(3, func() error { return expectItems(ctx, store, t.size) })
	})
}

func measureRange(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, t.size)
	if err != nil {
		return err
	}

	return t.measure(func() error {
		q := state.Query{Limit: 50}
		for pages, keys := 0, 0; ; pages++ {
			if pages%10 == 9 {
				if err := putItems(ctx, store, 1, 0); err != nil {
					return err
				}
			}

			page, err := store.Range(ctx, q)
			if err != nil {
				return err
			}
			keys += len(page)
			if len(page) < q.Limit {
				return expect("keys", keys, t.size)
			}
			q.After = page[len(page)-1].Key
		}
	})
}

func measureTransact(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, t.size+1)
	if err != nil {
		return err
	}

	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			return store.Transact(ctx, func(tx *state.Tx[item]) error {
				_, sharedErr := tx.Get(itemName(t.size))
				it, err := tx.Get(itemName(i))
				tx.Set(itemName(i), it, state.KeepTTL())
				return cmp.Or(sharedErr, err)
			})
		})
	})
	if err != nil {
		return err
	}
	return expectItems(ctx, store, t.size+1)
}

func measureWatch(ctx context.Context, t *trial) error {
	store, err := openStore(ctx, t, t.size)
	if err != nil {
		return err
	}
	changes := max(t.size/10, 1)
	initial, all := newChecklist(t.size), newChecklist(t.size+changes)
	watch := func(ctx context.Context) error {
		for change, err := range store.Watch(ctx) {
			if err != nil {
				return err
			}
			n := change.Value.N % t.size
			if err := expect("key", change.Key, itemName(n)); err != nil {
				return err
			}
			initial.mark(n)
			if all.mark(change.Value.N); all.missing.Load() == 0 {
				return nil
			}
		}
		return fmt.Errorf("the watch stopped: %w", all.verify())
	}
	return t.measure(func() error {
		return runConcurrently(ctx, 2, func(ctx context.Context, i int) error {
			if i == 0 {
				return watch(ctx)
			}
			if err := initial.wait(ctx); err != nil {
				return err
			}
			return putItems(ctx, store, changes, t.size)
		})
	})
}
