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
)

// Subscription is the state of one subscription of a consumer group.
type Subscription struct {
	groupstate.Lag
	Nodes, Paused int // as in Kind
}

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
func (o Overview) withSubscriptions(lags []groupstate.Lag) Overview {
	for _, l := range lags {
		i, found := slices.BinarySearchFunc(o.Kinds, l.Kind, func(k Kind, name string) int { return cmp.Compare(k.Kind, name) })
		if !found && l.Events > 0 {
			o.Kinds, found = slices.Insert(o.Kinds, i, Kind{Kind: l.Kind}), true
		}
		s := Subscription{Lag: l}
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
			if at := slices.IndexFunc(o.Flows, func(f Flow) bool { return f.Kind == l.Kind }); at >= 0 {
				o.Flows[at].Waiting, o.Flows[at].Running = unstarted, k.Running
			}
			s.Nodes, s.Paused = k.Nodes, k.Paused
		}
		o.Subscriptions = append(o.Subscriptions, s)
	}
	return o
}
