package natsio

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A large message takes 9 s on a slow line. What takes no time to fail is no reason to wait longer.
func TestLargeAnswersGetTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits []time.Duration
		err := RetryLargeRead(t.Context(), func(ctx context.Context) error {
			begin := time.Now()
			defer func() { waits = append(waits, time.Since(begin)) }()
			if len(waits) < 2 {
				return errors.New("no leader")
			}
			select {
			case <-time.After(9 * time.Second):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		want := []time.Duration{0, 0, RequestTimeout, 2 * RequestTimeout, 4 * RequestTimeout, 9 * time.Second}
		if err != nil || !slices.Equal(waits, want) {
			t.Errorf("%v after waits of %v", err, waits)
		}
	})
}
