package main

import (
	"fmt"
	"testing"

	"github.com/catga/catga-go/state"
)

// This test is not parallel: with the race detector, other tests could starve its large transactions until they time out.
func TestStateRmDeletesAPrefix(t *testing.T) {
	s := newShop(t)
	orders := openShopStore[int](t, s, "orders")
	for batch := range 3 {
		err := orders.Transact(t.Context(), func(tx *state.Tx[int]) error {
			tx.Set("order.acme2.1", 1)
			for i := range 400 {
				tx.Set(fmt.Sprintf("order.acme.%d %03d", batch, i), 1)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	s.want(t, exitFailed, "--prefix", "state", "rm", "orders", "--prefix", "", "-y")
	s.want(t, exitFailed, "either KEY or --prefix", "state", "rm", "orders", "a", "--prefix", "a", "-y")
	if r := catga(t.Context(), "n\n", "state", "rm", "orders", "--prefix", "order.acme.", "--timeout=30s", "--server", s.url); r.code == 0 {
		t.Errorf("got the exit code 0 without a confirmation: %s%s", r.out, r.err)
	}

	s.want(t, 0, "Deleted 1,?200 keys", "state", "rm", "orders", "--prefix", "order.acme.", "-y")
	s.want(t, 0, `"deleted": 0`, "state", "rm", "orders", "--prefix", "order.acme.", "-o", "json")
	if left, err := orders.All(t.Context()); err != nil || len(left) != 1 {
		t.Errorf("%d keys are left (%v), want only that of the other tenant", len(left), err)
	}
}
