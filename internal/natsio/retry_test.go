package natsio

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// A large message takes 9 s on a slow line. What takes no time to fail is no reason to wait longer.
func TestLargeAnswersGetTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits []time.Duration
		err := Retry(t.Context(), nil, func(ctx context.Context) error {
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
		}, LargeReply())
		want := []time.Duration{0, 0, RequestTimeout, 2 * RequestTimeout, 4 * RequestTimeout, 9 * time.Second}
		if err != nil || !slices.Equal(waits, want) {
			t.Errorf("%v after waits of %v", err, waits)
		}
	})
}

func TestRetryIsPacedByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		count := func(ctx context.Context, members int, option ...RetryOption) (attempts int) {
			nc := &nats.Conn{}
			PacerOf(nc).SetMembers(t, members)
			PacerOf(nc).SetElectionTimeout(time.Second)

			_ = Retry(ctx, nc, func(context.Context) error {
				attempts++
				return errors.New("no leader")
			}, option...)
			return attempts
		}

		for name, option := range map[string]RetryOption{"default": {}, "large": LargeReply(), "many": ManyRequests()} {
			small := count(t.Context(), smallCluster, option)
			if got := count(t.Context(), 300, option); got > small/2 {
				t.Errorf("%s: one of 300 members makes %d attempts, want at most half of %d", name, got, small)
			}
			if got := count(Unpaced(t.Context()), 300, option); got < small*3/4 {
				t.Errorf("%s: %d unpaced attempts, want about %d", name, got, small)
			}
		}
		if got, want := count(t.Context(), smallCluster), int(defaultRetryTimeout/RetryDelay); got < want {
			t.Errorf("%d attempts in a small cluster, want at least %d", got, want)
		}
	})
}
