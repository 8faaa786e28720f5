package catgaotel

import (
	"cmp"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
)

type (
	gaugeFactory     = func(name, unit, description string) metric.Float64ObservableGauge
	overviewObserver = func(metric.Observer, cluster.Overview)
)

func withKind(name string, more ...attribute.KeyValue) metric.ObserveOption {
	return metric.WithAttributes(append(more, attribute.String("messaging.destination.name", name))...)
}

func boolToFloat(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// newFlowGauges creates the gauges of limits, lanes and keys. The names of lanes and keys are customer data and unbounded
// in number, so they are never attributes.
func newFlowGauges(gauge gaugeFactory) overviewObserver {
	held := gauge("catga.queue.held", "{limit}", "1 for the limit that holds the messages of a kind back.")
	unlimited := gauge("catga.queue.unlimited_handlers", "{node}", "Nodes that handle a limited kind without its limits.")
	lanes := gauge("catga.lanes.active", "{lane}", "Lanes with waiting or running messages.")
	largestLane := gauge("catga.lanes.largest_backlog", "{message}", "Waiting messages in the largest lane.")
	paused := gauge("catga.lanes.paused_backlog", "{message}", "Waiting messages in paused lanes.")
	fullLanes := gauge("catga.lanes.full", "{lane}", "How many of the 10 largest lanes reject sends.")
	largestKey := gauge("catga.queue.largest_key", "{message}", "Unfinished messages of the key with the longest queue.")
	return func(o metric.Observer, work cluster.Overview) {
		for _, f := range work.Flows {
			for _, limit := range []cluster.Bottleneck{
				cluster.BottleneckKindRate, cluster.BottleneckLaneRate, cluster.BottleneckLaneConcurrency, cluster.BottleneckLanePaused,
				cluster.BottleneckClusterLimit, cluster.BottleneckSlots, cluster.BottleneckPerLane, cluster.BottleneckBackoff,
				cluster.BottleneckSharedLimit,
			} {
				o.ObserveFloat64(held, boolToFloat(f.HeldBy == limit), withKind(f.Kind, attribute.String("limit", string(limit))))
			}
			largest, full := 0, 0.0
			for _, l := range f.Largest {
				largest, full = max(largest, l.Waiting), full+boolToFloat(l.Full)
			}
			o.ObserveFloat64(unlimited, float64(len(f.Unlimited)), withKind(f.Kind))
			o.ObserveFloat64(lanes, float64(f.Lanes), withKind(f.Kind))
			o.ObserveFloat64(largestLane, float64(largest), withKind(f.Kind))
			o.ObserveFloat64(paused, float64(f.Paused), withKind(f.Kind))
			o.ObserveFloat64(fullLanes, full, withKind(f.Kind))
		}
		for n, k := range work.Keys {
			if n == 0 || work.Keys[n-1].Kind != k.Kind { // The longest key of each kind comes first.
				o.ObserveFloat64(largestKey, float64(k.Waiting), withKind(k.Kind))
			}
		}
	}
}

func newPauseGauges(gauge gaugeFactory) overviewObserver {
	nodes := gauge("catga.queue.paused_handlers", "{node}", "Nodes that have paused the kind for themselves.")
	duration := gauge("catga.queue.paused", "s", "Duration of the persistent pause of a kind; absent without one.")
	unconfirmed := gauge("catga.queue.unconfirmed_handlers", "{node}", "Nodes that have not confirmed the persistent pause of a kind.")
	return func(o metric.Observer, work cluster.Overview) {
		for _, k := range work.Kinds {
			o.ObserveFloat64(nodes, float64(k.Paused), withKind(k.Kind))
		}
		for _, p := range work.PausedKinds {
			o.ObserveFloat64(duration, max(time.Since(p.Since), 0).Seconds(), withKind(p.Kind))
			o.ObserveFloat64(unconfirmed, float64(len(p.Unconfirmed)), withKind(p.Kind))
		}
	}
}

func newMailGauges(gauge gaugeFactory) overviewObserver {
	waiting := gauge("catga.mailbox.waiting", "{message}", "Unstarted messages in the mailbox of a node; absent if it is empty.")
	oldest := gauge("catga.mailbox.oldest", "s", "Age of the oldest unstarted message in the mailbox of a node.")
	return func(o metric.Observer, work cluster.Overview) {
		now := time.Now()
		for id, n := range work.Mail {
			node := metric.WithAttributes(attribute.String("node", id))
			o.ObserveFloat64(waiting, float64(n), node)
			o.ObserveFloat64(oldest, max(now.Sub(cmp.Or(work.OldestMail[id], now)), 0).Seconds(), node)
		}
	}
}

// newGroupGauges creates the gauges of subscriptions. One that cannot be read has no figures, because zeros would look
// healthy.
func newGroupGauges(gauge gaugeFactory) overviewObserver {
	readable := gauge("catga.group.readable", "{subscription}", "1 if the position and the stream of a subscription can be read.")
	lag := gauge("catga.group.lag", "{event}", "Events that a subscription has not handled yet.")
	oldest := gauge("catga.group.oldest", "s", "Age of the oldest unhandled event.")
	used := gauge("catga.group.retention_used", "1", "Share of the retention that the oldest unhandled event has used up.")
	lost := gauge("catga.group.lost_events", "{event}", "Events that retention removed before they were handled.")
	return func(o metric.Observer, work cluster.Overview) {
		now := time.Now()
		for _, s := range work.Subscriptions {
			attrs := withKind(s.Kind, attribute.String("messaging.consumer.group.name", s.Group))
			if o.ObserveFloat64(readable, boolToFloat(s.Err == nil), attrs); s.Err != nil {
				continue
			}
			o.ObserveFloat64(lag, float64(s.Lag), attrs)
			o.ObserveFloat64(oldest, max(now.Sub(cmp.Or(s.Oldest, now)), 0).Seconds(), attrs)
			o.ObserveFloat64(used, s.RetentionUsed, attrs)
			o.ObserveFloat64(lost, float64(s.Lost), attrs)
		}
	}
}

func newServerGauges(gauge gaugeFactory) func(metric.Observer, capacity.Replication) {
	state := gauge("catga.server.state", "{server}", "1 for the state of a NATS server: up, lagging, stalled (usually full) or down.")
	wanted := gauge("catga.stream.replicas", "{replica}", "Replicas that a stream is configured with.")
	current := gauge("catga.stream.current_replicas", "{replica}", "Replicas of a stream that are up to date.")
	return func(o metric.Observer, r capacity.Replication) {
		for _, s := range r.Servers {
			o.ObserveFloat64(state, 1, metric.WithAttributes(attribute.String("server", s.Name), attribute.String("state", string(s.State))))
		}
		for _, s := range r.Streams {
			stream := metric.WithAttributes(attribute.String("stream", s.Name))
			o.ObserveFloat64(wanted, float64(s.Wanted), stream)
			o.ObserveFloat64(current, float64(s.Current), stream)
		}
	}
}

func newBackupGauges(gauge gaugeFactory) func(metric.Observer, capacity.Report) {
	overdue := gauge("catga.backup.overdue", "{backup}", "1 if the periodic backups have stopped; absent without them.")
	age := gauge("catga.backup.age", "s", "Age of the latest periodic backup.")
	return func(o metric.Observer, r capacity.Report) {
		if r.Backups == nil || r.Backups.Every == 0 {
			return
		}
		o.ObserveFloat64(overdue, boolToFloat(r.Backups.IsOverdue(r.Time)))
		if !r.Backups.Began.IsZero() {
			o.ObserveFloat64(age, r.Time.Sub(r.Backups.Began).Seconds())
		}
	}
}

func newStorageGauges(gauge gaugeFactory) func(metric.Observer, capacity.Report, cluster.Overview) {
	size := gauge("catga.stream.size", "By", "Size of a stream that rejects writes when it is full.")
	limit := gauge("catga.stream.limit", "By", "Size at which a stream is full.")
	retention := gauge("catga.jobs.retention", "s", "Effective retention of finished jobs; absent without jobs.")
	full := gauge("catga.storage.full", "{account}", "1 if NATS refuses writes because the account or the server is full.")
	unavailable := gauge("catga.stream.unavailable", "{stream}", "1 for a stream that is missing or has no quorum; absent otherwise.")
	observeServers := newServerGauges(gauge)
	observeBackups := newBackupGauges(gauge)
	return func(o metric.Observer, r capacity.Report, work cluster.Overview) {
		observeServers(o, r.Replication)
		observeBackups(o, r)
		o.ObserveFloat64(full, boolToFloat(!work.StorageFullSince.IsZero()))
		for _, s := range r.Unavailable {
			o.ObserveFloat64(unavailable, 1, metric.WithAttributes(attribute.String("stream", s.Name)))
		}
		for _, s := range r.Streams {
			stream := metric.WithAttributes(attribute.String("stream", s.Name))
			o.ObserveFloat64(size, float64(s.Bytes), stream)
			o.ObserveFloat64(limit, float64(s.Usable), stream)
		}
		if d := r.JobRetention.Effective; d > 0 {
			o.ObserveFloat64(retention, d.Seconds())
		}
	}
}
