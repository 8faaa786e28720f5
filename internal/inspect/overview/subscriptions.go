package overview

import (
	"cmp"
	"context"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// readLags returns the lag of every subscription. A cluster without consumer groups needs no access to their stream.
func readLags(ctx context.Context, nc *nats.Conn, cluster string, answers map[string]Answer) ([]groupstate.Lag, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	counts := map[string]groupstate.Count{}
	for _, a := range answers {
		for kind, r := range a.Retries {
			if r.Unfinished.Revision > counts[kind].Revision {
				counts[kind] = r.Unfinished
			}
		}
	}
	return groupstate.Store{JS: js, Names: wire.Cluster(cluster)}.Lags(ctx, counts)
}

// withSubscriptions adds the subscriptions to an overview, and their unstarted events to the backlog of their kinds.
func (o Snapshot) withSubscriptions(lags []groupstate.Lag) Snapshot {
	for _, l := range lags {
		i, found := slices.BinarySearchFunc(o.Kinds, l.Kind, func(k stats.KindOverview, name string) int { return cmp.Compare(k.Kind, name) })
		if !found && l.Events > 0 {
			o.Kinds, found = slices.Insert(o.Kinds, i, stats.KindOverview{Kind: l.Kind}), true
		}
		s := stats.SubscriptionOverview{
			Group: l.Group, Pattern: l.Pattern, Stream: l.Stream, Kind: l.Kind, Lag: l.Events, Oldest: l.Oldest, Expires: l.Expires,
			HeadroomBytes: l.Headroom, RetentionUsed: l.Used, Lost: l.Lost, LostAt: l.LostAt, Err: l.Err,
		}
		if found {
			k := &o.Kinds[i]
			r := o.retries[l.Kind]
			started := max(k.Running-r.Skipped, 0) + k.Retrying + r.Snoozed
			unstarted := waiting.Backlog{Messages: max(l.Events-started, 0), Oldest: cmp.Or(r.OldestOther, l.Oldest)}
			if at := r.NewestAssigned; r.Assigned > k.Running && !at.IsZero() && at.Before(unstarted.Oldest) {
				unstarted.Oldest = at // An assigned event has not started, and is at least this old.
			}
			if w := (waiting.Backlog{Messages: k.Waiting, Oldest: k.Oldest}).Plus(unstarted); w.Messages > 0 {
				k.Waiting, k.Oldest = w.Messages, w.Oldest
			}
			if at := slices.IndexFunc(o.Flows, func(f stats.FlowOverview) bool { return f.Kind == l.Kind }); at >= 0 {
				o.Flows[at].Waiting, o.Flows[at].Running = unstarted.Messages, k.Running
			}
			s.Nodes, s.Paused = k.Nodes, k.Paused
		}
		o.Subscriptions = append(o.Subscriptions, s)
	}
	return o
}
