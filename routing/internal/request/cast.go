package request

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/outcome"
)

// Cast sends an at-most-once message to one node. A nil error means only that the connection accepted it.
func (c *Caller) Cast(to Node, r Request) error {
	return c.sendCast(toNode+to.ID+"."+to.Token+".", r)
}

// CastAll sends an at-most-once message to every node that handles its kind. A nil error means only that the connection
// accepted it.
func (c *Caller) CastAll(r Request) error { return c.sendCast(toAll, r) }

func (c *Caller) sendCast(to string, r Request) error {
	if !c.nc.IsConnected() { // a reconnect buffer would accept the message and might lose it
		return outcome.NotDelivered(nats.ErrDisconnected)
	}
	header := headers.OfUser(r.Header)
	if header == nil {
		header = make(nats.Header, 1)
	}
	header[headerFrom] = []string{c.self}
	if err := c.publish(&nats.Msg{Subject: c.prefix + to + r.Kind, Header: header, Data: r.Data}); err != nil {
		return outcome.NotDelivered(err)
	}
	return nil
}

// publish sends a request. An error means that it was definitely not sent.
func (c *Caller) publish(m *nats.Msg) error {
	select {
	case <-c.closed:
		return outcome.ErrClosed
	default:
	}
	err := c.nc.PublishMsg(m)
	switch {
	case errors.Is(err, nats.ErrMaxPayload):
		return fmt.Errorf("%w: %w", outcome.ErrTooLarge, err)
	case errors.Is(err, nats.ErrReconnectBufExceeded): // disconnected, and buffering is disabled
		return nats.ErrDisconnected
	}
	return err
}
