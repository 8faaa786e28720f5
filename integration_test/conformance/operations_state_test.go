package conformance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

var stateOperations = []operation{
	{"state.Open", func(c *cell) error {
		_, err := state.Open[int](c.begin(), c.node, c.id)
		return err
	}},
	{"state.List", func(c *cell) error {
		got, err := state.List(c.begin(), c.node)
		return expectOne(err, got, func(name string) bool { return name == "numbers" })
	}},
	{"state.Store.Get", func(c *cell) error {
		c.must(c.increment(c.ctx))
		got, err := c.store.Get(c.begin(), c.id)
		return expect(err, got, 1)
	}},
	{"state.Store.All", func(c *cell) error {
		c.must(c.increment(c.ctx))
		got, err := c.store.All(c.begin())
		return expect(err, got[c.id], 1)
	}},
	{"state.Store.WithPrefix", func(c *cell) error {
		prefix := c.id + "."
		c.id = prefix + "key"
		c.must(c.increment(c.ctx))
		got, err := c.store.WithPrefix(c.begin(), prefix)
		return expect(err, len(got), 1)
	}},
	{"state.Store.Range", func(c *cell) error {
		prefix := c.id + "."
		c.id = prefix + "key"
		c.must(c.increment(c.ctx))
		got, err := c.store.Range(c.begin(), state.Query{Prefix: prefix, Limit: 2})
		return expect(err, len(got), 1)
	}},
	{"state.Store.Transact", func(c *cell) error {
		c.hasEffect = c.isIncrementedOnce
		return addOutcome(c.store.Transact(c.begin(), func(tx *state.Tx[int]) error {
			_, _ = tx.Get(c.id + ".other") // Any error but ErrNotFound fails the run.
			n, _ := tx.Get(c.id)
			tx.Set(c.id, n+1)
			return nil
		}))
	}},
	{"state.Store.Watch", func(c *cell) error {
		c.must(c.increment(c.ctx))
		ctx := c.begin()
		return watchFor(ctx, c.store.Watch(ctx), func(change state.Change[int]) bool { return change.Key == c.id })
	}},
	{"state.Store.WatchPrefix", func(c *cell) error {
		prefix := c.id + "."
		c.id = prefix + "key"
		c.must(c.increment(c.ctx))
		ctx := c.begin()
		return watchFor(ctx, c.store.WatchPrefix(ctx, prefix), func(batch []state.Change[int]) bool { return len(batch) == 1 })
	}},
	{"state.Store.UpdateMany", func(c *cell) error {
		c.hasEffect = c.isIncrementedOnce
		other := c.id + ".other"
		got, err := c.store.UpdateMany(c.begin(), []string{c.id, other}, func(values map[string]int) error {
			values[c.id]++
			values[other]--
			return nil
		})
		return addOutcome(expect(err, got[c.id], 1))
	}},
	{"state.Store.Update with TTL", func(c *cell) error {
		c.hasEffect = c.isIncrementedOnce
		return addOutcome(c.increment(c.begin(), state.TTL(24*time.Hour)))
	}},
	{"state.Store.Update", func(c *cell) error {
		c.hasEffect = c.isIncrementedOnce
		return addOutcome(c.increment(c.begin()))
	}},
	{"state.Store.Update with By", func(c *cell) error {
		c.hasEffect = c.isIncrementedOnce
		return addOutcome(c.increment(c.begin(), state.By(&cluster.Msg[task[keyed]]{Key: c.id, Seq: 1})))
	}},
	{"state.Store.Delete", func(c *cell) error {
		c.must(c.increment(c.ctx))
		c.hasEffect = func() bool {
			_, err := c.store.Get(c.ctx, c.id)
			return errors.Is(err, state.ErrNotFound)
		}
		return addOutcome(c.store.Delete(c.begin(), c.id))
	}},
}

func (c *cell) isIncrementedOnce() bool {
	got, _ := c.store.Get(c.ctx, c.id)
	return got == 1
}

func (c *cell) increment(ctx context.Context, opts ...state.Option) error {
	got, err := c.store.Update(ctx, c.id, func(value *int) error {
		*value++
		return nil
	}, opts...)
	return expect(err, got, 1)
}

// addOutcome spells out the rule of package state that a value is unchanged after any error but ErrUnknown.
func addOutcome(err error) error {
	if err == nil || errors.Is(err, cluster.ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", cluster.ErrNotDelivered, err)
}
