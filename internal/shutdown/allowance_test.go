package shutdown

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func waitFor(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestStepsShareTheAllowance(t *testing.T) {
	type step struct {
		wait   Wait
		length time.Duration
	}
	const s = time.Second

	for _, c := range []struct {
		name     string
		progress Progress
		steps    []step
		wantLeft time.Duration
	}{
		{"unused", Progress{}, nil, 12 * s},
		{"the application is slow", Progress{Acks: 1}, []step{{ForApplication, 60 * s}}, 12 * s},
		{"a handler is slow", Progress{Handlers: 1, Acks: 1}, []step{{ForHandlers, 60 * s}}, 12 * s},
		{"an outcome is slow", Progress{Outcomes: 1}, []step{{ForHandlers, 5 * s}}, 7 * s},
		{"silence adds up", Progress{}, []step{{ForConfirmations, 2 * s}, {ForApplication, s}, {ForConfirmations, 3 * s}}, 7 * s},
		{"a reply resets it", Progress{}, []step{{ForReply, 11 * s}}, 12 * s},
		{"exhausted", Progress{}, []step{{ForReply, 60 * s}}, 0},
		{"NATS may have recovered", Progress{}, []step{{ForReply, 60 * s}, {ForApplication, s}}, 2 * s},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := NewAllowance(func() Progress { return c.progress })
				for _, step := range c.steps {
					_ = a.RunStep(t.Context(), step.wait, waitFor(step.length))
				}

				began := time.Now()
				err := a.RunStep(t.Context(), ForReply, waitFor(time.Hour))
				if left := time.Since(began).Round(s); left != c.wantLeft || !errors.Is(err, ErrSilent) {
					t.Errorf("RunStep() = %v after %v, want ErrSilent after %v", err, left, c.wantLeft)
				}
			})
		})
	}
}

func TestEachConfirmationResetsTheAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Minute)
		a := NewAllowance(func() Progress { return Progress{Acks: int(time.Until(end) / (10 * time.Second))} })

		if err := a.RunStep(t.Context(), ForConfirmations, waitFor(time.Minute)); err != nil {
			t.Errorf("RunStep() = %v, want nil", err)
		}
	})
}
