package cluster

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// ErrNoSubscription means that a consumer group, or the named subscription of it, does not exist.
var ErrNoSubscription = groupstate.ErrNoSubscription

// RewindGroup makes a consumer group handle the retained events again that were stored at or after to. The zero time
// means the beginning. Earlier events that are still unhandled stay so: a rewind never skips anything.
//
// subscriptions selects some of the group's subscriptions by their Kind, Pattern or Stream; by default, all are rewound.
// The group need not be running, and an observer can call RewindGroup. Running handlers finish first for their keys.
//
// Each event is delivered once and in its original order, also if it has been replayed from a dead letter.
// Repeated events keep their ID and Seq, so sqltx.Once and state.By still recognize those that they have seen. A foreign
// stream can be rewound only if it retains acknowledged messages. The error wraps [ErrNoSubscription] if the group or a
// subscription does not exist.
func (n *Node) RewindGroup(ctx context.Context, group string, to time.Time, subscriptions ...string) error {
	return prefixError(n.router.RewindGroup(ctx, group, to, subscriptions...))
}

// SkipGroup makes a consumer group drop its unhandled events that were stored before to, including those that are
// waiting for a retry. The zero time means all events so far. No event is repeated, and none becomes a dead letter.
// [Node.RewindGroup] brings them back while they are retained, and describes the other arguments and the errors.
//
// After a nil result, no handler starts for a skipped event. Running handlers finish. SkipGroup waits up to 20 s for the
// nodes of the group to confirm that. If the error wraps [ErrUnconfirmed], the skip is stored, but the nodes that the
// error names can still start such events.
func (n *Node) SkipGroup(ctx context.Context, group string, to time.Time, subscriptions ...string) error {
	return prefixError(n.router.SkipGroup(ctx, group, to, subscriptions...))
}
