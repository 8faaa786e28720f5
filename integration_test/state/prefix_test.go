package state_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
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
