package natsio

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A large message takes 9 s on a slow line. What takes no time to fail is no reason to wait longer.
func TestLargeAnswersGetTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits []time.Duration
		err := RetryLargeRead(t.Context(), func(ctx context.Context) error {
			end, _ := ctx.Deadline()
			waits = append(waits, time.Until(end))
			if len(waits) < 3 {
				return errors.New("no leader")
			}
			select {
			case <-time.After(9 * time.Second):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		if last := waits[len(waits)-1]; err != nil || waits[2] != RequestTimeout || last != 16*time.Second {
			t.Errorf("%v after waits of %v", err, waits)
		}
	})
}
