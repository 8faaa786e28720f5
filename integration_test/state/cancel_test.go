package state_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/state"
)

func TestCanceledUpdatesReturnImmediately(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		s, err := state.Open[int](t.Context(), c.Node("a", nil), "accounts")
		noError(t, err)
		noError(t, increment(t, s, "first"))

		ctx, cancel := context.WithCancel(t.Context())
		errs := make([]error, 200)
		mayWrite := make(chan struct{})
		var updating sync.WaitGroup
		for i := range errs {
			updating.Go(func() {
				_, errs[i] = s.Update(ctx, strconv.Itoa(i), func(n *int) error {
					<-mayWrite
					*n++
					return nil
				})
			})
		}

		time.Sleep(time.Millisecond) // All have read their keys.
		c.SetLatency(500 * time.Millisecond)
		close(mayWrite)
		time.Sleep(time.Millisecond) // The writes are in flight.

		start := time.Now()
		cancel()
		updating.Wait()
		if took := time.Since(start); took > 0 {
			t.Errorf("the updates returned %v after their cancellation, want immediately", took)
		}

		c.SetLatency(0)
		time.Sleep(time.Second) // The writes arrive.
		stored, err := s.All(t.Context())
		noError(t, err)
		for i, err := range errs {
			isStored := stored[strconv.Itoa(i)] > 0
			if !errors.Is(err, context.Canceled) || (isStored && !errors.Is(err, cluster.ErrUnknown)) {
				t.Fatalf("Update() = %v with stored = %v, want context.Canceled, and ErrUnknown for a stored value", err, isStored)
			}
		}
	})
}

func TestChangeThatOutlastsItsCallHasAKnownOutcome(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		s, err := state.Open[int](t.Context(), clustertest.New(t).Node("a", nil), "accounts")
		noError(t, err)

		_, single := s.Update(t.Context(), "a", func(n *int) error {
			time.Sleep(time.Minute)
			*n++
			return nil
		})
		_, several := s.UpdateMany(t.Context(), []string{"a", "b"}, func(values map[string]int) error {
			time.Sleep(time.Minute)
			values["a"]++
			return nil
		})

		for _, err := range []error{single, several} {
			isExplained := errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "change function")
			if !isExplained || errors.Is(err, cluster.ErrUnknown) {
				t.Errorf("the error is %v, want a timeout that names the change function, without ErrUnknown", err)
			}
		}
	})
}
