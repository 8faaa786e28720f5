package queue

import (
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// minRouteDelay is how long a message waits at least before its recipient is looked for again.
const minRouteDelay = time.Second

// isEarly reports whether m is meant for particular nodes, and waits in the work queue only because no node handled its kind
// when it was sent.
func (m *message) isEarly() bool {
	return m.Target == msgstore.Any && m.Header.Get(wire.HeaderRoute) != ""
}

// routeEarly moves such a message to its destination. Until a recipient has joined, the message waits in LATER.
func (q *Queue) routeEarly(m *message) ackVerdict {
	to, ok := q.resolveRoute(m)
	age := q.Clock.Since(m.DueSince())
	switch {
	case ok:
		if to == msgstore.All {
			q.OnLateBroadcast(m.Kind, m.Header)
		}
		return q.ackIfStored(m, q.Route(q.ctx, m.Entry, to), moveRetryDelay)
	case m.DueSince().Before(delivery.AgeCutoff(q.Clock.Now(), q.PausedUntil(m.Kind))):
		return q.moveToDeadLetters(q.ctx, m, m.Failures, errNoNode)
	}
	return q.requeueLater(q.ctx, m, natsio.DelayByAge(age, 10, minRouteDelay, selectorRetryDelay), m.Failures)
}

// resolveRoute returns the destination of an early message, and false if no recipient has joined yet.
func (q *Queue) resolveRoute(m *message) (msgstore.Target, bool) {
	to := msgstore.Target(m.Header.Get(wire.HeaderRoute))
	if node, ok := to.ToNode(); ok && !to.IsChosen() {
		return to, wire.CheckNode(node) == nil && (node == q.Node || !q.Gone(node))
	}
	if to == msgstore.All && m.Header.Get(msgstore.HeaderSelect) == "" {
		return to, q.Mail != kvregistry.MailNone || q.HasMailRecipient(m.Kind)
	}
	id, ok := q.Choose(m.Kind, m.Header)
	if to == msgstore.All {
		return to, ok
	}
	return msgstore.Chosen(id), ok
}
