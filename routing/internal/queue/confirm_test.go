package queue

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

func TestConfirmerRepeatsAWrite(t *testing.T) {
	for name, tt := range map[string]struct {
		results         []error
		wantUnconfirmed int64
	}{
		"a success":           {results: []error{nil}},
		"an election":         {results: []error{nats.ErrNoResponders, nats.ErrTimeout, nil}},
		"a permanent failure": {results: []error{nats.ErrTimeout, natsio.ErrDenied}, wantUnconfirmed: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := confirmer{background: &background{ctx: t.Context(), callbacks: make(chan func())}, tracker: &ackTracker{}}
			writes := 0
			c.retryCounted(func(context.Context) error {
				writes++
				return tt.results[writes-1]
			}, func(error) {})
			if c.awaited != 1 {
				t.Errorf("%s: Leave waits for %d writes, want 1", name, c.awaited)
			}

			c.background.drain()
			want := tt.results[len(tt.results)-1]
			if !errors.Is(c.err, want) || c.awaited != 0 || writes != len(tt.results) {
				t.Errorf("%s: error %v after %d writes, with %d awaited, want %v", name, c.err, writes, c.awaited, want)
			}
			if got := c.tracker.unconfirmed.Load(); got != tt.wantUnconfirmed {
				t.Errorf("%s: %d are unconfirmed, want %d", name, got, tt.wantUnconfirmed)
			}
		})
	}
}
