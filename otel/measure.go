package catgaotel

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
)

const (
	overviewTimeout = 5 * time.Second  // limits the query for cluster-wide metrics
	lostNodeWindow  = 15 * time.Minute // how long a node that was declared dead counts as lost
)

// Measure registers metrics for a node and its cluster with the global meter provider. They are observed whenever the
// SDK collects metrics, until stop is called. The package documentation lists them.
//
// While NATS is unavailable, the cluster-wide gauges are omitted and the error goes to the OpenTelemetry error handler.
// All other metrics of the program are still exported.
func Measure(node *cluster.Node) (stop func() error, err error) {
	meter := otel.Meter(scope)
	var all []metric.Observable
	gauge := func(name, unit, description string) metric.Float64ObservableGauge {
		g, failed := meter.Float64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
		err = cmp.Or(err, failed)
		all = append(all, g)
		return g
	}
	counter := func(name, unit, description string) metric.Int64ObservableCounter {
		c, failed := meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(description))
		err = cmp.Or(err, failed)
		all = append(all, c)
		return c
	}
	active := gauge("catga.handlers.active", "{handler}", "Handlers running on this node.")
	members := gauge("catga.members", "{node}", "Cluster members by state. A lost node is counted for 15 minutes.")
	waiting := gauge("catga.queue.waiting", "{message}", "Durable messages waiting for a handler.")
	oldest := gauge("catga.queue.oldest", "s", "Age of the oldest waiting message.")
	retrying := gauge("catga.queue.retrying", "{message}", "Failed messages waiting for a retry.")
	failing := gauge("catga.queue.failing", "s", "How long a kind or one of its messages has kept failing.")
	handlers := gauge("catga.queue.handlers", "{node}", "Nodes that handle the kind.")
	dead := gauge("catga.dead_letters", "{message}", "Dead letters: messages that failed permanently.")
	observeFlows, observePauses, observeGroups := newFlowGauges(gauge), newPauseGauges(gauge), newGroupGauges(gauge)
	observeMail := newMailGauges(gauge)
	observeSpreads := newSpreadGauges(gauge)
	observeJobs := newJobCounters(counter)
	observeIncidents := newIncidentGauge(gauge)
	observeStorage, storage := newStorageGauges(gauge), capacity.NewMonitor(node.Conn(), node.Cluster())
	if err != nil {
		return nil, fmt.Errorf("measure: %w", err)
	}
	registration, err := meter.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for _, s := range node.Stats() {
			o.ObserveFloat64(active, float64(s.InFlight), withKind(s.Kind))
		}
		observeJobs(o, node.JobStats())
		if !reportsClusterMetrics(node) {
			return nil
		}
		work, err := fetchOverview(ctx, node)
		if err != nil {
			// Returning the error would make the SDK discard the whole collection. The members are omitted too, because
			// the list may be stale.
			otel.Handle(fmt.Errorf("catgaotel: cluster metrics are unavailable: %w", err))
			return nil
		}
		view := node.View()
		for state, n := range countMembersByState(view, time.Now()) {
			o.ObserveFloat64(members, float64(n), metric.WithAttributes(attribute.String("state", state)))
		}
		for _, k := range work.Kinds {
			age := time.Duration(0)
			if k.Waiting > 0 {
				age = max(time.Since(k.Oldest), 0)
			}
			o.ObserveFloat64(waiting, float64(k.Waiting), withKind(k.Kind))
			o.ObserveFloat64(oldest, age.Seconds(), withKind(k.Kind))
			o.ObserveFloat64(retrying, float64(k.Retrying), withKind(k.Kind))
			o.ObserveFloat64(handlers, float64(len(view.Handlers(k.Kind))), withKind(k.Kind))
			o.ObserveFloat64(dead, float64(k.Dead), withKind(k.Kind))
		}
		for _, f := range work.Failures {
			scope := attribute.String("scope", "message")
			if f.Widespread {
				scope = attribute.String("scope", "kind")
			}
			o.ObserveFloat64(failing, max(time.Since(f.Since), 0).Seconds(), withKind(f.Kind), metric.WithAttributes(scope))
		}
		observeIncidents(o, work)
		observeFlows(o, work)
		observePauses(o, work)
		observeMail(o, work)
		observeSpreads(o, work)
		observeGroups(o, work)
		observeStorage(o, storage.Read(ctx), work)
		return nil
	}, all...)
	if err != nil {
		return nil, fmt.Errorf("measure: %w", err)
	}
	return registration.Unregister, nil
}

// fetchOverview queries the cluster within half of the collection's remaining time, because the SDK discards a
// collection that exceeds its deadline.
func fetchOverview(ctx context.Context, node *cluster.Node) (cluster.Overview, error) {
	if !node.Conn().IsConnected() {
		return cluster.Overview{}, nats.ErrDisconnected
	}
	timeout := overviewTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return node.Overview(ctx)
}

// reportsClusterMetrics reports whether the node is the oldest member or an observer. Other members stay silent, so
// that sums over nodes count each message once.
func reportsClusterMetrics(node *cluster.Node) bool {
	members := node.Members()
	byAge := func(a, b cluster.Member) int { return cmp.Compare(a.Incarnation, b.Incarnation) }
	return node.Self().State == "" || len(members) > 0 && slices.MinFunc(members, byAge).ID == node.ID()
}

func countMembersByState(v cluster.View, now time.Time) map[string]int {
	n := map[string]int{"up": 0, "leaving": 0, "lost": 0}
	for _, m := range v.Members {
		if m.State == cluster.Online {
			n["up"]++
		} else {
			n["leaving"]++
		}
	}
	for _, m := range v.Offline {
		if m.Reason != cluster.ReasonLeft && !m.Retired && now.Sub(m.LastSeen) < lostNodeWindow {
			n["lost"]++
		}
	}
	return n
}
