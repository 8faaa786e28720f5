package presence

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

const (
	pageTimeout  = 5 * time.Second
	drainTimeout = 30 * time.Second
	// dispatchTime lets nats.go deliver a reply that it has read before a PONG, which it handles on another goroutine.
	dispatchTime = 100 * time.Millisecond
)

var errOtherIncarnation = errors.New("another incarnation has replied")

// fetchPage sends one request to a peer. Any valid reply shows that the peer is alive.
func (d *Directory[T]) fetchPage(ctx context.Context, p *peer[T], q pageRequest, timeout time.Duration) (page, error) {
	subject := d.names.PresenceSnapshot(p.node, d.name)
	reply, err := request(ctx, d.nc, subject, encodeMessage(q), timeout)
	if err != nil {
		return page{}, access.ExplainTimeout(d.nc, err, subject)
	}

	result, err := decodePage(reply.Data, q)
	if err != nil {
		return page{}, err
	}
	if result.Incarnation != p.incarnation {
		return page{}, errOtherIncarnation
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	p.recordContact(time.Now())
	return result, nil
}

// request waits beyond the timeout for a reply that has reached the server, but is still crossing this node's link.
// Asking again would only add to the congestion.
func request(ctx context.Context, nc *nats.Conn, subject string, data []byte, timeout time.Duration) (*nats.Msg, error) {
	var timer sync.WaitGroup
	defer timer.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	timer.Go(func() {
		if natsio.Sleep(ctx, timeout-dispatchTime) && drainLink(ctx, nc) {
			natsio.Sleep(ctx, dispatchTime)
		}
		cancel(context.DeadlineExceeded)
	})

	reply, err := nc.RequestWithContext(ctx, subject, data)
	if errors.Is(err, context.Canceled) {
		return nil, context.Cause(ctx)
	}
	return reply, err
}

// drainLink waits until the messages that are queued between this node and its server have arrived, in both directions.
// It reports false if the link is down.
func drainLink(ctx context.Context, nc *nats.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	return nc.IsConnected() && nc.FlushWithContext(ctx) == nil
}
