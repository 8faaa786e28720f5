package background

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitOutlastsGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner, stop := context.WithCancel(t.Context())
		var cause error
		Go(owner, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			<-ctx.Done()
			time.Sleep(time.Second) // It is slow to return.
			cause = ctx.Err()
		})
		stop()
		if Wait(owner); !errors.Is(cause, context.Canceled) {
			t.Errorf("the goroutine has seen %v", cause)
		}
	})
}
