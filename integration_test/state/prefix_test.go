package state_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestWithPrefixReadsOnlyItsKeys(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := accounts(t, nc)
		odd := []string{"a", "a.", "a..", "a..b", "a.b", "a.b.c", "ab.c", "a/b", ".", ".a.b", "a.*.c", "a.>", "a=2E.b", "é.ü"}
		keys := slices.Clone(odd)
		for i := range 100 {
			keys = append(keys, fmt.Sprint("stock.", i, ".tea"))
		}
		slices.Sort(keys)

		for _, key := range append([]string{"a.deleted"}, keys...) {
			if _, err := s.Update(t.Context(), key, pay(1)); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Delete(t.Context(), "a.deleted"); err != nil {
			t.Fatal(err)
		}

		check := func(prefix string) {
			want := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
			got, err := s.WithPrefix(t.Context(), prefix)
			if err != nil || !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
				t.Errorf("WithPrefix(%q) = %v, %v, want the keys %q", prefix, got, err, want)
			}
		}
		for _, key := range odd {
			for end := range len(key) {
				check(key[:end+1])
			}
		}

		before := nc.Stats().InMsgs
		check("stock.7.")
		if got := nc.Stats().InMsgs - before; got > 20 {
			t.Errorf("reading one key took %d messages, want NATS to filter out the others", got)
		}
	})
}

// The cost of a filter arises in the server, so this test checks whether the other keys have arrived.
func TestWithPrefixDropsOnlyASlowFilter(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		const orders, carts = 2500, 400
		node := clustertest.NewOnDisk(t).Node("a", nil)
		nc := node.Conn()
		s, err := state.Open[int](t.Context(), node, "data")
		if err != nil {
			t.Fatal(err)
		}

		write := func(prefix string, keys, versions int) {
			for i := range keys * versions {
				subject := fmt.Sprintf("$KV.catga-state_%s_data.%s%d", node.Cluster(), prefix, i/versions)
				if _, err := nc.Request(subject, []byte("1"), time.Minute); err != nil {
					t.Fatal(err)
				}
			}
		}
		check := func(prefix string, keys int, wantFiltered bool) {
			t.Helper()
			before := nc.Stats().InMsgs
			got, err := s.WithPrefix(t.Context(), prefix)
			if err != nil || len(got) != keys {
				t.Fatalf("WithPrefix(%q) = %d keys, %v, want %d", prefix, len(got), err, keys)
			}

			surplus := int(nc.Stats().InMsgs-before) - keys
			if isFiltered := surplus < carts; isFiltered != wantFiltered {
				t.Errorf("WithPrefix(%q) received %d other messages, want filtering by NATS: %v", prefix, surplus, wantFiltered)
			}
		}

		write("order.", orders, 1)
		write("cart.", carts, 1)
		check("order.", orders, true)

		write("order.", orders, 4)
		write("cart.", carts, 1)
		check("order.", orders, false)
		check("cart.", carts, true)
	})
}
