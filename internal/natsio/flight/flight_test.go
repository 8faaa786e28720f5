package flight

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestGroupSharesOnlyRequestsThatStartAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, int64]
		var requests atomic.Int64
		var callers sync.WaitGroup
		call := func(want int64) {
			got, err := g.Do(t.Context(), "key", func() (int64, error) {
				defer time.Sleep(time.Second) // The other callers arrive meanwhile.
				return requests.Add(1), nil
			})
			if got != want || err != nil {
				t.Errorf("got the result of request %d (%v), want that of %d", got, err, want)
			}
		}
		callers.Go(func() { call(1) })
		synctest.Wait()
		for range 100 {
			callers.Go(func() { call(2) })
		}
		callers.Wait()
		if left := len(g.calls.Values()); left != 0 {
			t.Errorf("%d keys are left", left)
		}
	})
}

func TestGroupDoesNotShareACancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[string, bool]
		var callers sync.WaitGroup
		for _, timeout := range []time.Duration{time.Hour, 1500 * time.Millisecond, time.Hour} {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_, err := g.Do(ctx, "key", func() (bool, error) {
					time.Sleep(time.Second) // The second caller's deadline passes during its request.
					return true, ctx.Err()
				})
				if errors.Is(err, context.DeadlineExceeded) != (timeout < time.Hour) {
					t.Errorf("a caller with a timeout of %v got %v", timeout, err)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
	})
}

func TestLimiterBoundsEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, start := Limiter[int]{Max: 5}, time.Now()
		var callers sync.WaitGroup
		for i := range 100 {
			callers.Go(func() {
				release, err := l.Acquire(t.Context(), i%2)
				if err != nil {
					t.Error(err)
					return
				}
				defer release()
				time.Sleep(time.Second) // The permit is held for this long.
			})
		}
		callers.Wait()
		if took := time.Since(start); took != 10*time.Second {
			t.Errorf("50 callers per key with 5 permits took %v, want 10s", took)
		}
	})
}

func TestAllOverlapsItsStepsAndKeepsTheirOrderOfErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		step := func(d time.Duration, err error) func() error {
			return func() error {
				time.Sleep(d)
				return err
			}
		}
		start := time.Now()
		err := All(step(3*time.Second, nil), step(2*time.Second, io.EOF), step(time.Second, io.ErrClosedPipe))
		if took := time.Since(start); !errors.Is(err, io.EOF) || took != 3*time.Second {
			t.Errorf("got %v after %v, want EOF after 3s", err, took)
		}
	})
}
