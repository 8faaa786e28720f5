package natsconn

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestRoomTellsWhetherSubscriptionsWork(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	s := natstest.Start(t, natstest.ConfigText("max_subscriptions: 10"))
	nc := natstest.Dial(t, s.URL())
	var taken []*nats.Subscription
	for i := range 4 {
		sub, err := nc.SubscribeSync("a")
		if err != nil {
			t.Fatal(err)
		}
		taken = append(taken, sub)
		for n := 4; n <= 10; n++ { // the error of a refusal stays, and must not count later
			err := CheckSubscriptionCapacity(t.Context(), nc, n)
			if refused := errors.Is(err, nats.ErrMaxSubscriptionsExceeded); refused != (i+1+n > 10) || refused != (err != nil) {
				t.Errorf("%d of 10 are taken, %d more: %v", i+1, n, err)
			}
		}
	}
	for _, sub := range taken {
		_ = sub.Unsubscribe()
	}
	if err := CheckSubscriptionCapacity(t.Context(), nc, 10); err != nil {
		t.Error("all are free again:", err)
	}
}
