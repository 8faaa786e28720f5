package cases_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// TestWatchOfLargeStoreAvoidsPages checks how a watcher reads changes. For each page, the server visits all keys.
func TestWatchOfLargeStoreAvoidsPages(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		const keys = 4500 // more than a page
		store, err := state.Open[int](t.Context(), join(t, srv, nil), "prices")
		check(t, err)
		increment := func(count int) {
			for i := range count {
				_, err := store.Update(t.Context(), strconv.Itoa(i), func(n *int) error { *n++; return nil })
				check(t, err)
			}
		}
		increment(keys)

		ctx, cancel := context.WithCancel(t.Context())
		permits := make(chan struct{}, 2*keys)
		var changes atomic.Int64
		defer startCrowd(1, func(int) {
			for _, err := range store.Watch(ctx) {
				if err != nil {
					t.Error(err)
				}
				select {
				case <-permits:
					changes.Add(1)
				case <-ctx.Done():
				}
			}
		})()
		defer cancel()
		expectChanges := func(want int) {
			t.Helper()
			for range want {
				permits <- struct{}{}
			}
			synctest.Wait()
			if got := int(changes.Swap(0)); got != want {
				t.Fatalf("got %d changes, want %d", got, want)
			}
		}
		expectChanges(keys)

		pages := countRequests(t, srv, "$JS.API.DIRECT.GET."+stateStream)
		for range 50 {
			increment(1)
			expectChanges(1)
		}
		atMost(t, "pages for 50 separate changes", pages(), 0)

		increment(500) // The watcher blocks on the first change and falls behind.
		reads := countRequests(t, srv, readsOf(stateStream)...)
		expectChanges(500)
		atMost(t, "reads to catch up with 500 changes", reads(), 30)
		if got := pages(); got != 1 {
			t.Errorf("got %d pages for the backlog, want 1", got)
		}
	})
}
