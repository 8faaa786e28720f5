package state_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// A handler has minutes. Without NATS, All ends after 10 s, as each call does.
func TestAllEndsWithoutNATS(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", nil)
		s, err := state.Open[account](t.Context(), n, "accounts")
		if err != nil {
			t.Fatal(err)
		}
		c.Hang("n")
		defer c.Heal("n")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		for name, call := range map[string]func() error{
			"Get": func() error { _, err := s.Get(ctx, "x"); return err },
			"All": func() error { _, err := s.All(ctx); return err },
		} {
			begin := time.Now()
			err := call()
			if took := time.Since(begin); err == nil || took > 15*time.Second {
				t.Errorf("%s took %v: %v", name, took, err)
			}
		}
	})
}

// A change function that never returns fails the call that is next in line, but not the calls after it.
func TestStuckChangeDoesNotBlockItsKey(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		s, err := state.Open[int](t.Context(), clustertest.New(t).Node("n", nil), "counters")
		noError(t, err)

		mayReturn := make(chan struct{})
		var stuck sync.WaitGroup
		stuck.Go(func() {
			_, _ = s.Update(t.Context(), "k", func(*int) error {
				<-mayReturn
				return nil
			})
		})
		defer stuck.Wait()
		defer close(mayReturn)
		time.Sleep(time.Second)

		_ = increment(t, s, "k")
		noError(t, increment(t, s, "k"))
	})
}
