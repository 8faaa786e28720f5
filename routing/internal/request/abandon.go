package request

import (
	"context"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// A caller that gives up says so in a last status query. A node that does not know the header merely answers the query.

var errAbandoned = fmt.Errorf("the caller has stopped waiting for the reply: %w", context.Canceled)

// abandon tells a node that nobody waits for the reply to an attempt. If that is lost, the handler runs until the deadline.
func (c *Caller) abandon(a *attempt) {
	if strings.HasPrefix(a.kind, "-") { // Catga's own handlers always finish.
		return
	}
	header := nats.Header{headerCall: {statusQuery}, wire.HeaderAbandoned: {"true"}}
	_ = c.nc.PublishMsg(&nats.Msg{Subject: a.subject, Reply: a.reply, Header: header})
}

// cancelableCall is the context of a call whose kind has CancelWithCaller.
type cancelableCall struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// trackCall makes a call cancelable. The reader does so before it reads on, so that it misses no cancellation.
func (s *Server) trackCall(m *nats.Msg, k *kind) {
	if k.CancelWithCaller && m.Reply != "" {
		ctx, cancel := context.WithCancelCause(s.ctx)
		s.cancelable.Store(m.Reply, cancelableCall{ctx, cancel})
	}
}

// contextOf returns the parent context for the handler of a request.
func (s *Server) contextOf(m *nats.Msg) context.Context {
	if call, ok := s.cancelable.Load(m.Reply); ok {
		return call.(cancelableCall).ctx
	}
	return s.ctx
}

// cancelAbandoned cancels the call to which a status query refers, if its caller has given up.
func (s *Server) cancelAbandoned(query *nats.Msg) {
	if call, ok := s.cancelable.Load(query.Reply); ok && query.Header.Get(wire.HeaderAbandoned) != "" {
		call.(cancelableCall).cancel(errAbandoned)
	}
}

func (s *Server) untrackCall(m *nats.Msg) {
	if call, ok := s.cancelable.LoadAndDelete(m.Reply); ok {
		call.(cancelableCall).cancel(nil)
	}
}
