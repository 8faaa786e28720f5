package presence

import (
	"context"
	"sync"
	"time"
)

// maxBroadcastDelay is how long the slowest member may hold up the changes for all other nodes.
const maxBroadcastDelay = 300 * time.Millisecond

// throttle is the flow control of the broadcasts, which follows the slowest member. Observers have no lease to lose.
type throttle struct {
	window
	spent   signal
	widened signal
	delay   time.Duration // how long the publisher has waited since it last had nothing to send
}

func (d *Directory[T]) initialWindow() int { return shareInitialWindow(len(*d.members.Load())) }

// awaitWindow returns the number of bytes that may be broadcast, or 0 if the changes have waited for too long.
func (d *Directory[T]) awaitWindow(ctx context.Context, t *throttle) int {
	for {
		began := time.Now()
		if available := t.countAvailable(d.initialWindow(), began); available > 0 {
			return available
		}

		t.spent.raise()
		select {
		case <-t.widened:
			t.delay += time.Since(began)
		case <-time.After(maxBroadcastDelay - t.delay):
			return 0
		case <-ctx.Done():
			return 0
		}
	}
}

// needsConfirmation is true well before the window closes, so that a steady flow of changes never waits.
func (d *Directory[T]) needsConfirmation(t *throttle) bool {
	return t.countUnconfirmed() >= d.initialWindow()/2
}

// confirmBroadcasts reopens the window until the node stops.
func (d *Directory[T]) confirmBroadcasts(ctx context.Context, t *throttle) {
	for {
		select {
		case <-t.spent:
		case <-ctx.Done():
			return
		}

		if d.needsConfirmation(t) {
			bytes := t.countUnconfirmed()
			requested := time.Now()
			d.awaitDelivery(ctx)
			t.confirm(bytes, requested)
		}
		t.widened.raise()
	}
}

// awaitDelivery waits until the earlier broadcasts have crossed the link of every member. NATS delivers the messages of a
// connection in order, so the reply to any request confirms them.
func (d *Directory[T]) awaitDelivery(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()

	var requests sync.WaitGroup
	defer requests.Wait()

	body := encodeMessage(pageRequest{})
	for id := range *d.members.Load() {
		if id == d.own.node {
			continue
		}
		requests.Go(func() {
			// Nothing is queued for a disconnected member, and a silent one slows the broadcasts to a window per timeout.
			_, _ = d.nc.RequestWithContext(limited, d.names.PresenceSnapshot(id, d.name), body)
		})
	}
	drainLink(ctx, d.nc)
}

// throttleReplies keeps the pages for many readers from piling up on this node's own link.
func (d *Directory[T]) throttleReplies(ctx context.Context, sent int) {
	d.replies.spend(sent)

	now := time.Now()
	if d.replies.countAvailable(initialWindowBytes, now) <= 0 {
		drainLink(ctx, d.nc)
		d.replies.confirm(d.replies.countUnconfirmed(), now)
	}
}
