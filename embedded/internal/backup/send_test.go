package backup

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type counted struct{ N int }

func (counted) Kind() string { return "counted" }

// The relay runs during the first backup, and has stopped before the last changes of the second.
func TestBackupHasTheMessagesOfEachChange(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		l, ctx := newLab(t), t.Context()
		node := l.newNode()
		must(node.Join(ctx))
		store := get(state.Open[int](ctx, node, "counter"))
		count := func(n int, packed []cluster.Packed) {
			get(store.Update(ctx, "n", func(stored *int) error { *stored = n; return nil }, state.Send(packed...)))
		}
		pack := func(n int) []cluster.Packed { return get(node.Pack(ctx, cluster.Topic("counts"), counted{n})) }
		count(1, pack(1))

		n := 1
		loading, stop := context.WithCancel(ctx)
		var load sync.WaitGroup
		load.Go(func() {
			for natsio.Sleep(loading, 40*time.Millisecond) {
				n++
				count(n, pack(n))
			}
		})
		underLoad, withUnsent := t.TempDir(), t.TempDir()
		must(Write(ctx, l.dial(10*time.Millisecond), underLoad, nil))
		stop()
		load.Wait()

		inSnapshot, inTail := pack(n+1), pack(n+2)
		must(node.Leave(ctx))
		count(n+1, inSnapshot)
		must(Write(ctx, l.Conn(), withUnsent, afterSnapshots(func() { count(n+2, inTail) })))

		for _, dir := range []string{underLoad, withUnsent} {
			restored := restoreLab(t, dir).newNode()
			must(restored.Join(ctx))
			last := get(get(state.Open[int](ctx, restored, "counter")).Get(ctx, "n"))
			time.Sleep(time.Minute) // The lease of the former relay ends.

			var got, want []int
			for m, err := range cluster.Read[counted](ctx, restored, "counts", cluster.Since(0)) {
				must(err)
				got = append(got, m.Body.N)
			}
			for i := range last {
				want = append(want, i+1)
			}
			if !slices.Equal(slices.Compact(got), want) {
				t.Errorf("the topic has %v, want 1 to %d", got, last)
			}
		}
	})
}
