package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// A dispatcher would count a call that its own shutdown has canceled as a crash of the worker.
func TestResultsOfCanceledCallsAreDropped(t *testing.T) {
	l := NewLoop(t.Context(), 8)
	for range 8 {
		l.Go(func() func() error {
			<-l.Context().Done()
			return func() error { return nil }
		})
	}
	l.Wait()
	if n := len(l.Results()); n > 0 {
		t.Errorf("%d results were delivered", n)
	}
}

func TestAVisitThatHasTimedOutDoesNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, visits := NewLoop(t.Context(), 8), 0
		defer l.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if l.Visit(ctx, func() { visits++ }) {
			t.Error("a blocked loop was visited")
		}
		go func() {
			for range 2 {
				_ = (<-l.Results())()
			}
		}()
		if !l.Visit(t.Context(), func() { visits++ }) || visits != 1 {
			t.Errorf("the loop was visited %d times, want once", visits)
		}
	})
}
