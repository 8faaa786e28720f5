package cluster

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// ErrNoSubscription means that a consumer group, or the named subscription of it, does not exist.
var ErrNoSubscription = groupstate.ErrNoSubscription

// SubscriptionOverview is the state of one subscription of a consumer group. It is read from NATS, so it also covers a
// group that is down. For a running group, it is about 100 ms old.
type SubscriptionOverview struct {
	// Group is the name of the consumer group.
	Group string
	// Pattern is the kind of the events or the pattern of SubscribeRaw. For a foreign stream, it is Source.Subject.
	Pattern string
	// Stream is the name of the foreign stream, or empty for the cluster's own events.
	Stream string
	// Kind is the name by which pauses, dead letters and statistics know the subscription: billing.on.order.paid.
	Kind string
	// Nodes is the number of members that have the subscription and responded, and Paused how many of those have paused
	// it.
	Nodes, Paused int
	// Lag is the number of events that are not handled yet, including those that are running or waiting for a retry.
	Lag int
	// Oldest is when the oldest of them was stored. It is zero without a lag.
	Oldest time.Time
	// Expires is when the age limit of the stream removes that event. It is zero without a lag or an age limit.
	Expires time.Time
	// HeadroomBytes estimates how many bytes can be published until the stream is full behind that event. Publishers then
	// wait, unless the subscription has had no node for an hour or reads a foreign stream: in those cases, the event is
	// lost. It is -1 without a lag or a size limit.
	HeadroomBytes int64
	// RetentionUsed is the fraction of the nearer limit that this event has used up, from 0 to 1.
	RetentionUsed float64
	// Lost is the number of events that were removed before they were handled, since the subscription began. The kind
	// of an event that was never read is unknown, so Lost is an upper bound if the stream has other kinds too.
	Lost int
	// LostAt is the time of the latest loss, or zero.
	LostAt time.Time
	// Err says why the lag is unknown, usually for lack of a permission. If not even the group's subscriptions could be
	// read, one entry stands for all of them, and its Kind is the name of the group.
	Err error `json:"-"`
}

// AtRisk reports whether the oldest unhandled event has used up half of its retention, by age or by size.
func (s SubscriptionOverview) AtRisk() bool { return s.RetentionUsed >= groupstate.RiskThreshold }

func convertSubscriptions(subscriptions []overview.Subscription) (all []SubscriptionOverview) {
	for _, s := range subscriptions {
		all = append(all, SubscriptionOverview{
			Group: s.Group, Pattern: s.Pattern, Stream: s.Stream, Kind: s.Kind, Nodes: s.Nodes, Paused: s.Paused,
			Lag: s.Events, Oldest: s.Oldest, Expires: s.Expires, HeadroomBytes: s.Headroom, RetentionUsed: s.Used,
			Lost: s.Lost, LostAt: s.LostAt, Err: s.Err,
		})
	}
	return all
}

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
