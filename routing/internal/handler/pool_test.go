package handler

import (
	"context"
	"errors"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// However many messages of one kind wait, and however long they take, each kind gets an equal part of the pool.
func TestPoolIsSharedFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 6
		pool := NewPool(size)
		ctx, stop := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		var mu sync.Mutex
		running, total := map[string]int{}, 0
		count := func(kind string, delta int) {
			mu.Lock()
			defer mu.Unlock()
			running[kind] += delta
			if total += delta; total > size {
				t.Errorf("%d handlers run", total)
			}
		}
		start := func(kind string, source Source, waiting int, took time.Duration) {
			r := New(Kind{Name: kind, Pool: pool, Concurrency: waiting, Handle: func(context.Context, *Message) (Answer, error) {
				count(kind, 1)
				time.Sleep(took) // The handler works.
				count(kind, -1)
				return Answer{}, nil
			}})
			for range waiting {
				workers.Go(func() {
					for r.AcquireSlot(ctx, source) == nil {
						r.Run(ctx, source, &Message{}, 0, func(Answer, error) {})
					}
				})
			}
		}
		wantRunning := func(want map[string]int) {
			t.Helper()
			time.Sleep(time.Minute) // Every handler that runs is replaced.
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if !maps.Equal(running, want) {
				t.Errorf("running: %v, want %v", running, want)
			}
		}
		start("import", Work, 100, 17*time.Second)
		wantRunning(map[string]int{"import": 6})
		start("mail", Keyed, 5, 700*time.Millisecond)
		start("price", Call, 5, 130*time.Millisecond)
		wantRunning(map[string]int{"import": 2, "mail": 2, "price": 2})
		stop()
		workers.Wait()
		if pool.free != size {
			t.Errorf("%d slots are free in the end", pool.free)
		}
	})
}

func TestWaitingForAPoolEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(1)
		busy := New(Kind{Name: "busy", Pool: pool})
		r := New(Kind{Name: "k", Pool: pool, Handle: func(context.Context, *Message) (Answer, error) {
			t.Error("the handler runs")
			return Answer{}, nil
		}})
		if !busy.TryAcquireSlot(Work) || r.TryAcquireSlot(Keyed) || !r.TryAcquireSlot(Call) {
			t.Fatal("only a call may be accepted while the pool is busy")
		}
		r.Run(t.Context(), Call, &Message{}, time.Second, func(_ Answer, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the call ends with %v", err)
			}
		})
		time.AfterFunc(time.Second, func() {
			r.Pause()
			busy.ReleaseSlot(Work)
		})
		if r.AcquirePulledSlot(t.Context()) {
			t.Error("a kind that was paused meanwhile gets a slot")
		}
		if pool.free != 1 || r.SlotsInUse(Work)+r.SlotsInUse(Keyed)+r.SlotsInUse(Call) != 0 {
			t.Error("a slot has leaked")
		}
	})
}

func TestRefusedMessageKeepsItsTurn(t *testing.T) {
	for name, comesBack := range map[string]bool{"it comes back": true, "it runs elsewhere": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := NewPool(1)
				busy, refused := New(Kind{Name: "busy", Pool: pool}), New(Kind{Name: "refused", Pool: pool})
				if !busy.TryAcquireSlot(Work) {
					t.Fatal("the pool has no free slot")
				}
				briefly, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				if refused.AcquireSlot(briefly, Keyed) == nil {
					t.Fatal("the pool has a second slot")
				}
				busy.ReleaseSlot(Work)
				time.Sleep(turnLifetime - time.Millisecond)
				if busy.TryAcquireSlot(Work) {
					t.Fatal("the busy kind has taken the turn of the other")
				}
				if comesBack && !refused.TryAcquireSlot(Keyed) {
					t.Fatal("the slot was not kept")
				}
				time.Sleep(time.Minute)
				if isFree := busy.TryAcquireSlot(Work); isFree == comesBack {
					t.Errorf("afterwards, the slot is free: %v", isFree)
				}
			})
		})
	}
}

// The light kind is between two messages when the heavy one finishes, so it is not waiting at that moment.
func TestHeavyKindKeepsItsSlotBesideABusyLightKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(2)
		heavy := pool.addKind(9)[Keyed]
		light := pool.addKind(1)[Keyed]
		if !heavy.tryAcquire() || !light.tryAcquire() {
			t.Fatal("the pool has too few slots")
		}
		heavy.releaseAfterRun(time.Second, false)
		if light.tryAcquire() {
			t.Fatal("the light kind has taken the slot")
		}
		time.Sleep(2 * maxLinger) // The heavy kind has no further message.
		if !light.tryAcquire() {
			t.Error("the slot is still kept")
		}
	})
}
