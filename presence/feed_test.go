package presence

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// modelWatcher reads the events that it has taken in a later step, so that changes and compactions come in between.
type modelWatcher struct {
	cursor     *cursor
	taken      iter.Seq[Event[int]]
	seen, want map[string]bool // Unready by ID
}

func (w *modelWatcher) readEvents() error {
	for e := range w.taken {
		if _, isKnown := w.seen[e.ID]; isKnown == (e.Kind == cluster.Joined) {
			return fmt.Errorf("got %v for %s after seeing %v", e.Kind, e.ID, w.seen)
		}
		w.seen[e.ID] = e.Unready
		if e.Kind == cluster.Left {
			delete(w.seen, e.ID)
		}
	}

	if !maps.Equal(w.seen, w.want) {
		return fmt.Errorf("the watcher has %v, want %v", w.seen, w.want)
	}
	return nil
}

func TestWatchersOfAnySpeedShareAFeed(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newFeed[int]()
		r := newReplica(newTable(f.append), "a")
		list := func() map[string]bool {
			entries := map[string]bool{}
			for _, e := range r.table.list("") {
				entries[e.ID] = e.Unready
			}
			return entries
		}

		var all [4]*modelWatcher
		for id := range uint64(1000) {
			switch step := random.IntN(20); {
			case step == 0:
				r.setUnready(!r.isUnready)
			case step <= len(r.items):
				r.remove(slices.Sorted(maps.Keys(r.items))[step-1])
			default:
				r.add(&item[int]{id: id, key: "k"})
			}

			for i, w := range all {
				switch {
				case random.IntN(2<<(2*i)) != 0:
				case w == nil:
					all[i] = &modelWatcher{cursor: f.addCursor(), seen: list()}
				case random.IntN(20) == 0:
					f.removeCursor(w.cursor)
					all[i] = nil
				case w.taken == nil:
					w.taken, _ = f.take(w.cursor)
					w.want = list()
				default:
					if err := w.readEvents(); err != nil {
						t.Fatalf("seed %d: %v", seed, err)
					}
					w.taken = nil
				}
			}
		}
	}
}

func TestBigRoomCostsTheSumOfChangesAndWatchers(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		const users = 300
		d := l.join("a")
		ctx, cancel := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel()

		var joined atomic.Int64
		resume := make(chan struct{})
		for range users {
			watching.Go(func() {
				for e := range d.Watch(ctx, "room.") {
					<-resume
					if e.Kind == cluster.Joined {
						joined.Add(1)
					}
				}
			})
		}
		pass(time.Millisecond)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range users {
			add(t, d, fmt.Sprint("room.", i), "")
		}
		runtime.ReadMemStats(&after)
		if got := (after.TotalAlloc - before.TotalAlloc) / users; got > 12<<10 {
			t.Errorf("a change with %d watchers allocates %d bytes, want at most 12 KiB", users, got)
		}

		close(resume)
		pass(time.Millisecond)
		add(t, d, "room.last", "") // This change has to wake all watchers.
		pass(time.Millisecond)
		if got, want := joined.Load(), int64(users*(users+1)); got != want {
			t.Errorf("the watchers got %d entries, want %d", got, want)
		}
	})
}
