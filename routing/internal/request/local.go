package request

import (
	"bytes"
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// callLocal runs the handler of a request for this process without going through NATS. It returns ran == false if the
// handler cannot start immediately or NATS would reject the request. The caller then sends it over NATS, which produces
// the appropriate error.
func (c *Caller) callLocal(
	ctx context.Context, to Node, r Request, deadline time.Time,
) (answer handler.Answer, ran bool, err error) {
	s := c.Local
	if s == nil || ctx.Err() != nil || s.token.Load() != to.Token || int64(len(r.Data)) > s.nc.MaxPayload() {
		return answer, false, nil
	}
	select {
	case <-c.closed: // Nobody would wait for the handler, and a dispatcher would count each such call as a crash.
		return answer, false, nil
	default:
	}
	k := s.kinds[r.Kind]
	if k == nil || !k.TryAcquireSlot(handler.Call) {
		return answer, false, nil
	}
	// Count the handler before checking for shutdown, or Drain and Close could miss it.
	if k.running.Add(1); s.leaving.Load() || s.refusesWhileLeaving(k) || s.ctx.Err() != nil {
		k.ReleaseSlot(handler.Call)
		k.running.Add(-1)
		return answer, false, nil
	}
	start := time.Now()
	timeout := deadline.Sub(start)
	done := make(chan handler.Answer, 1)
	// Copy the request and the reply so that the caller and the handler share no memory.
	header, data := maps.Clone(headers.OfUser(r.Header)), bytes.Clone(r.Data)
	parent := s.ctx
	if k.CancelWithCaller {
		var cancel context.CancelCauseFunc
		parent, cancel = context.WithCancelCause(parent)
		defer cancel(errAbandoned)
	}
	handler.Go(func() {
		s.invokeHandler(parent, k, s.id, header, data, timeout, func(a handler.Answer, _ error) {
			a = fitReply(a, int(s.nc.MaxPayload()), false)
			done <- handler.Answer{Header: maps.Clone(a.Header), Data: bytes.Clone(a.Data)}
		})
	})
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case answer = <-done:
		what, err := parseReply(&nats.Msg{Header: answer.Header, Data: answer.Data}, to, r.Kind, start)
		if what == eventForgotten {
			err = outcome.Unknown(err)
		}
		return answer, true, err
	case <-timer.C:
		return answer, true, outcome.Unknown(errTimeout)
	case <-ctx.Done():
		return answer, true, outcome.Unknown(outcome.Ended(ctx))
	case <-c.closed:
		return answer, true, outcome.Unknown(outcome.ErrClosed)
	}
}
