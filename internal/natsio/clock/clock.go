// Package clock tells the time of the NATS server, so that the clocks of nodes do not matter. Every time that is stored,
// sent to another node or compared with the timestamp of a message is the server's. Timeouts and rates are measured
// locally, and are converted only where they leave or enter the process.
package clock

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// tolerance is how far the local clock may be off before it is corrected. NTP does better than a request to NATS can.
const tolerance = 25 * time.Millisecond

// Clock estimates the server's time with Cristian's algorithm. A Clock that is nil or has not been synchronized tells the
// local time. It is safe for concurrent use.
type Clock struct{ anchor atomic.Pointer[anchor] }

// anchor is one moment by both clocks. The time since then is monotonic, so setting the local clock has no effect.
type anchor struct{ local, server time.Time }

// Of returns the clock of a connection.
func Of(nc *nats.Conn) *Clock { return natsio.StateOf[Clock](nc) }

// Sync compares the clock of a connection with that of the server which times the delays of a cluster.
func Sync(ctx context.Context, nc *nats.Conn, cluster wire.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	sent := time.Now()
	info, err := read.PeekInfo(ctx, js, cluster.Stream(wire.Later))
	if err != nil {
		return fmt.Errorf("read the time of the NATS server: %w", err)
	}
	Of(nc).observe(info.TimeStamp, time.Since(sent))
	return nil
}

// Ask returns the time of the server that leads a stream, at some instant during the call. It is for decisions that must not
// rest on an estimate, and retries while NATS is unavailable.
func Ask(ctx context.Context, nc *nats.Conn, stream string) (now time.Time, err error) {
	js, _ := jetstream.New(nc) // This fails only for an invalid option.
	err = natsio.Retry(ctx, nc, func(ctx context.Context) error {
		info, err := read.CurrentInfo(ctx, js, stream)
		if err == nil {
			now = info.TimeStamp
		}
		return err
	})
	return now, err
}

// observe takes the timestamp of a reply that has just arrived. It keeps an estimate that the reply does not contradict,
// so a slow round trip cannot make a good one worse.
func (c *Clock) observe(stamp time.Time, roundTrip time.Duration) {
	now := time.Now()
	estimate := c.FromLocal(now)
	if age := estimate.Sub(stamp); age < -tolerance || age > roundTrip+tolerance {
		estimate = stamp.Add(roundTrip / 2)
	}
	c.anchor.Store(&anchor{local: now, server: estimate.Round(0)})
}

// offset returns how far the server's clock is ahead of the local one.
func (c *Clock) offset() time.Duration {
	if c == nil || c.anchor.Load() == nil {
		return 0
	}
	a, now := c.anchor.Load(), time.Now()
	if offset := a.server.Add(now.Sub(a.local)).Sub(now); offset.Abs() > tolerance {
		return offset
	}
	return 0
}

// BoundOffset returns how far the server's clock is ahead of the local one, within the bounds that the timestamp of a reply
// proves. The midpoint of those bounds would be wrong whenever only the request or only the reply is delayed.
func (c *Clock) BoundOffset(stamp, sent, received time.Time) time.Duration {
	return min(max(c.offset(), stamp.Sub(received)), stamp.Sub(sent))
}

// Now returns the server's time.
func (c *Clock) Now() time.Time { return c.FromLocal(time.Now()) }

// Since returns how long ago the server's clock showed t.
func (c *Clock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

// FromLocal converts a local time to the server's. The zero time stays zero.
func (c *Clock) FromLocal(t time.Time) time.Time { return shift(t, c.offset()) }

// ToLocal is the inverse of FromLocal.
func (c *Clock) ToLocal(t time.Time) time.Time { return shift(t, -c.offset()) }

func shift(t time.Time, by time.Duration) time.Time {
	if by == 0 || t.IsZero() {
		return t
	}
	return t.Round(0).Add(by)
}
