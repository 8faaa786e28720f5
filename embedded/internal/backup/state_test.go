package backup

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// balance is padded so that the changes during a backup fill several pages.
type balance struct {
	Cents   int
	Padding string
}

const accountCount = 60

// moveCents changes accounts without changing their total.
func moveCents(ctx context.Context, store *state.Store[balance], count int) error {
	var keys []string
	for _, n := range rand.Perm(accountCount)[:count] {
		keys = append(keys, fmt.Sprint(n))
	}

	_, err := store.UpdateMany(ctx, keys, func(all map[string]balance) error {
		padding := strings.Repeat("x", 300_000/count)
		for _, key := range keys[1:] {
			cents := 1 + rand.IntN(1000)
			all[key] = balance{all[key].Cents + cents, padding}
			all[keys[0]] = balance{all[keys[0]].Cents - cents, padding}
		}
		return nil
	})
	return err
}

// A node that has not joined does not hold its writes for a backup.
func TestBackupUnderLoadKeepsTransactionsWhole(t *testing.T) {
	natstest.Heavy(t)
	for _, joins := range []bool{true, false} {
		natstest.Bubble(t, func(t *testing.T) {
			l, ctx := newLab(t), t.Context()
			node := l.newNode()
			if joins {
				must(node.Join(ctx))
			}
			store := get(state.Open[balance](ctx, node, "accounts"))
			must(moveCents(ctx, store, accountCount))

			loading, stop := context.WithCancel(ctx)
			var load sync.WaitGroup
			load.Go(func() {
				for natsio.Sleep(loading, 40*time.Millisecond) {
					must(moveCents(ctx, store, 7))
				}
			})
			dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
			for _, dir := range dirs {
				must(Write(ctx, l.dial(10*time.Millisecond), dir, nil))
			}
			stop()
			load.Wait()

			for _, dir := range dirs {
				restored := get(state.Open[balance](ctx, restoreLab(t, dir).newNode(), "accounts"))
				all := get(restored.All(ctx))
				total := 0
				for _, b := range all {
					total += b.Cents
				}
				if total != 0 || len(all) != accountCount {
					t.Errorf("joins=%t: got %d cents in %d accounts, want 0 in %d", joins, total, len(all), accountCount)
				}
			}
		})
	}
}

func TestRestoreRestartsNoTTL(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, ctx, dir := newLab(t), t.Context(), t.TempDir()
		store := get(state.Open[int](ctx, l.newNode(), "sessions"))
		keep := func(*int) error { return nil }
		write := func(part string) {
			get(store.Update(ctx, part+".collected", keep, state.TTL(time.Second)))
			get(store.Update(ctx, part+".overdue", keep, state.TTL(25*time.Second)))
			get(store.Update(ctx, part+".live", keep, state.TTL(40*time.Second)))
		}
		write("snapshot")
		must(Write(ctx, l.Conn(), dir, afterSnapshots(func() { write("tail") })))

		time.Sleep(30 * time.Second) // The backup ages.
		store = get(state.Open[int](ctx, restoreLab(t, dir).newNode(), "sessions"))
		for _, want := range [][]string{{"snapshot.live", "tail.live"}, nil} {
			if got := slices.Sorted(maps.Keys(get(store.All(ctx)))); !slices.Equal(got, want) {
				t.Errorf("got the keys %q, want %q", got, want)
			}
			time.Sleep(11 * time.Second) // The rest of the longest TTL passes.
		}
	})
}
