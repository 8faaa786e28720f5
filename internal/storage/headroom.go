package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// raiseRetryDelay is how long a failure to raise a limit stands for further attempts.
	raiseRetryDelay = 5 * time.Second
	// writeOverhead exceeds the bytes that the conditions of a write and the server add to a message.
	writeOverhead = 256
)

// Headroom lets a full state store replace a value. A replicated stream counts the new value in addition to the old one, so it
// refuses a value that is larger than the reserve of [Admission]. A larger reserve would refuse writes that fit today.
// Instead, Headroom raises the limit of the stream once, and Admission keeps enforcing the old one.
//
// It is safe for concurrent use.
type Headroom struct {
	JS          jetstream.JetStream
	Cluster     wire.Cluster
	Stream      string
	NoProvision bool
	Log         *slog.Logger

	raises  flight.Group[struct{}, struct{}]
	failure atomic.Pointer[raiseFailure]
}

type raiseFailure struct {
	err error
	at  time.Time
}

// MakeSpace is called after the stream has refused size bytes that replace at least as many. It returns nil if
// another attempt can succeed, and otherwise the reason why the limit cannot be raised.
func (h *Headroom) MakeSpace(ctx context.Context, size int) error {
	info, err := provision.Describe(ctx, h.JS, h.Stream)
	if err != nil {
		return err
	}

	c := info.Config
	switch {
	case c.MaxBytes <= 0, c.MaxMsgs > 0 && int64(info.State.Msgs) >= c.MaxMsgs:
		return errors.New("the store has a limit on its number of keys")
	case int64(info.State.Bytes)+int64(size)+writeOverhead <= c.MaxBytes: // Concurrent writes have needed the space.
		return nil
	case provision.NominalLimit(c.MaxBytes, c.Metadata) < c.MaxBytes:
		return errors.New("the space that was added for that is used up")
	case h.NoProvision:
		return errors.New("the node has Config.NoProvision, so it cannot add space for that")
	}

	if last := h.failure.Load(); last != nil && time.Since(last.at) < raiseRetryDelay {
		return last.err
	}
	_, err = h.raises.Do(ctx, struct{}{}, func() (none struct{}, err error) {
		if err = h.raiseLimit(ctx, info); err != nil && ctx.Err() == nil {
			err = fmt.Errorf("no space can be added for that: %s", err.Error()) // Callers must not mistake it for the write's error.
			h.failure.Store(&raiseFailure{err, time.Now()})
		}
		return none, err
	})
	return err
}

// raiseLimit adds the headroom to a stream, unless its limit has changed meanwhile.
func (h *Headroom) raiseLimit(ctx context.Context, have *jetstream.StreamInfo) error {
	nc := h.JS.Conn()
	if subject := "$JS.API.STREAM.UPDATE." + h.Stream; !access.Allows(ctx, nc, subject) {
		return fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, subject)
	}

	// The new limit is odd, so that it differs from any size that an operator sets later.
	limit := have.Config.MaxBytes
	raised := (limit + min(limit, 2*nc.MaxPayload())) | 1

	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	isRaised, err := provision.Raise(ctx, h.JS, h.Cluster, have, wire.StoreLimitMetadata, raised)
	if isRaised {
		h.Log.Warn("a state store is full, so its size limit was raised for values that do not grow; "+
			"the old limit still applies to the others until you set one with `catga streams set`",
			"stream", h.Stream, "limit", limit, "raised", raised)
	}
	return err
}
