package request

import (
	"bytes"
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/headers"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// here runs the handler of a request that is for this process, without NATS. It returns false if the handler does not run
// now, or if NATS would refuse the request: sent over NATS, it gets an error that says why.
func (c *Caller) here(ctx context.Context, to Node, r Request, end time.Time) (answer handler.Answer, ran bool, err error) {
	s := c.Here
	if s == nil || ctx.Err() != nil || s.token.Load() != to.Token || int64(len(r.Data)) > s.nc.MaxPayload() {
		return answer, false, nil
	}
	k := s.kinds[r.Kind]
	if k == nil || !k.TryEnter(handler.Call) {
		return answer, false, nil
	}
	if k.running.Add(1); s.leaving.Load() || s.ctx.Err() != nil { // in this order, or Drain and Close could miss the handler
		k.Leave(handler.Call)
		k.running.Add(-1)
		return answer, false, nil
	}
	start := time.Now()
	limit := end.Sub(start)
	done := make(chan handler.Answer, 1)
	// The copies keep apart the memory of the caller and of the handler.
	header, data := maps.Clone(headers.OfUser(r.Header)), bytes.Clone(r.Data)
	handler.Go(func() {
		s.handle(k, s.id, header, data, limit, func(a handler.Answer, _ error) {
			done <- handler.Answer{Header: maps.Clone(a.Header), Data: bytes.Clone(a.Data)}
		})
	})
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case answer = <-done:
		what, err := readReply(&nats.Msg{Header: answer.Header, Data: answer.Data}, to, r.Kind, start)
		if what == forgotten {
			err = outcome.Unknown(err)
		}
		return answer, true, err
	case <-late.C:
		return answer, true, outcome.Unknown(errTime)
	case <-ctx.Done():
		return answer, true, outcome.Unknown(outcome.Ended(ctx))
	case <-c.closed:
		return answer, true, outcome.Unknown(outcome.ErrClosed)
	}
}
