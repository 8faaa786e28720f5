package read

import (
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// This file has the subscriptions that receive the replies to direct gets.

// subscribeFirst makes the replies to a first attempt arrive. A wildcard makes the server scan its cache of subjects, so
// only pipelined requests share one.
func (x *exchange) subscribeFirst(reply string) error {
	if len(x.requests) > 1 {
		if len(x.subs) > 0 {
			return nil
		}
		reply = x.inbox + "*"
	}
	sub, err := x.nc.ChanSubscribe(reply, x.replies)
	if err == nil {
		x.subs = append(x.subs, sub)
	}
	return err
}

// lateToken distinguishes the reply subjects of the further attempts that share a subscription.
const lateToken = "late."

// sharesLateInbox reports whether a further attempt uses a wildcard, which saves subscriptions. When a wildcard ends, however,
// the server scans all unanswered API requests, of which the outage of a large cluster leaves many.
func (x *exchange) sharesLateInbox() bool {
	if len(x.requests) > 1 || !natsio.PacerOf(x.nc).IsLarge() {
		return true
	}

	isFirstHedge := len(x.attempts) == 1
	return !isFirstHedge && !x.isPaced
}

func (x *exchange) subscribeSharedInbox(string) error {
	if x.hasSharedInbox {
		return nil
	}
	x.hasSharedInbox = true
	return x.subscribeLate(x.inbox + lateToken + "*")
}

// subscribeLate makes the replies to a further attempt arrive. Any number of them can be answered together. A
// subscription with a channel would drop what does not fit and report a slow consumer, whereas one with a callback queues
// it.
func (x *exchange) subscribeLate(reply string) error {
	if x.lateReplies == nil {
		x.lateReplies, x.over = make(chan *nats.Msg), make(chan struct{})
	}
	sub, err := x.nc.Subscribe(reply, func(m *nats.Msg) {
		select {
		case x.lateReplies <- m:
		case <-x.over:
		}
	})
	if err != nil {
		return err
	}
	x.subs = append(x.subs, sub)
	return sub.SetPendingLimits(-1, -1)
}

func (x *exchange) unsubscribe() {
	if x.over != nil {
		close(x.over)
	}
	for _, sub := range x.subs {
		_ = sub.Unsubscribe() // It fails only if the connection is closed.
	}
}
