package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/wire"
)

const metricsTimeout = 5 * time.Second // Prometheus's default scrape timeout is 10 s

// Metrics returns a handler that serves the metrics of node in the Prometheus text format. Programs that use
// OpenTelemetry can use the module github.com/catga/catga-go/otel instead.
//
// Every member reports its own handlers. Cluster-wide metrics, such as the backlog, are reported only by the oldest
// member and by observers, so scrape all nodes and aggregate those metrics with max. They are omitted while NATS is
// unreachable.
func Metrics(node *cluster.Node) http.Handler {
	inspector := Inspect(node)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), metricsTimeout)
		defer cancel()
		m := &metrics{}
		m.writeNodeMetrics(node)
		m.writeOutcomeMetrics(node.JobStats())
		if reportsClusterMetrics(node) {
			if o, err := node.Overview(ctx); err == nil { // catga_nats_connected reports an outage
				now := clock.Of(node.Conn()).Now()
				m.writeClusterMetrics(node.View(), o, now)
				m.writeFailureMetrics(o.Failures, now)
				m.writeIncidentMetrics(o.JobIncidents, now)
				m.writeMailMetrics(o, now)
				m.writeFlowMetrics(o)
				m.writeSpreadMetrics(o.Spreads)
				m.writePauseMetrics(o, now)
				m.writeGroupMetrics(o.Subscriptions, now)
				m.writeStorageMetrics(inspector.capacity().Read(ctx), o)
				m.writeJobMetrics(inspector.readSuspended(ctx), now)
			}
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(m.Bytes())
	})
}

// reportsClusterMetrics reports whether node is the oldest member or an observer.
func reportsClusterMetrics(node *cluster.Node) bool {
	self := node.Self()
	if self.State == "" {
		return true
	}
	members := node.Members()
	return len(members) > 0 && slices.MinFunc(members, func(a, b cluster.Member) int {
		return cmp.Compare(a.Incarnation, b.Incarnation)
	}).ID == self.ID
}

type metrics struct{ bytes.Buffer }

// writeFamily writes the header of a metric family.
func (m *metrics) writeFamily(name, kind, help string) {
	fmt.Fprintf(m, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind)
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)

// writeSample writes one sample. The labels alternate between names and values.
func (m *metrics) writeSample(name string, v float64, labels ...string) {
	m.WriteString(name)
	for i := 0; i < len(labels); i += 2 {
		fmt.Fprintf(m, `%c%s="%s"`, map[bool]byte{true: '{', false: ','}[i == 0], labels[i],
			labelEscaper.Replace(labels[i+1]))
	}
	if len(labels) > 0 {
		m.WriteByte('}')
	}
	fmt.Fprintf(m, " %v\n", v)
}

func boolToFloat(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// writeNodeMetrics writes the metrics that describe this node.
func (m *metrics) writeNodeMetrics(node *cluster.Node) {
	st, stats := node.Status(), node.Stats()
	m.writeFamily("catga_nats_connected", "gauge", "1 if this node is connected to NATS.")
	m.writeSample("catga_nats_connected", boolToFloat(st.Connected && !st.Stale))
	m.writeFamily("catga_ready", "gauge", "1 if this node is ready for work.")
	m.writeSample("catga_ready", boolToFloat(st.Ready))
	m.writeFamily("catga_handlers_active", "gauge", "Handlers currently running on this node.")
	for _, s := range stats {
		m.writeSample("catga_handlers_active", float64(s.InFlight), "kind", s.Kind)
	}
	m.writeFamily("catga_process_failed_total", "counter", "Handler attempts that failed on this node.")
	for _, s := range stats {
		m.writeSample("catga_process_failed_total", float64(s.Failed), "kind", s.Kind)
	}
	m.writeFamily("catga_process_duration_seconds", "histogram", "Duration of handler attempts on this node.")
	for _, s := range stats {
		for bound, shorter := range s.Times.Buckets {
			m.writeSample("catga_process_duration_seconds_bucket", float64(shorter),
				"kind", s.Kind, "le", fmt.Sprint(bound.Seconds()))
		}
		m.writeSample("catga_process_duration_seconds_bucket", float64(s.Times.Count()), "kind", s.Kind, "le", "+Inf")
		m.writeSample("catga_process_duration_seconds_sum", s.Total.Seconds(), "kind", s.Kind)
		m.writeSample("catga_process_duration_seconds_count", float64(s.Times.Count()), "kind", s.Kind)
	}
}

// writeClusterMetrics writes the cluster-wide metrics.
func (m *metrics) writeClusterMetrics(v cluster.View, o cluster.Overview, now time.Time) {
	states := map[string]int{"up": 0, "leaving": 0, "lost": 0}
	for _, one := range v.Members {
		states[map[bool]string{true: "up", false: "leaving"}[one.State == cluster.Online]]++
	}
	for _, one := range v.Offline {
		if one.Reason != cluster.ReasonLeft && !one.Retired && now.Sub(one.LastSeen) < recentPeriod {
			states["lost"]++
		}
	}
	m.writeFamily("catga_members", "gauge", "Nodes by state. A node that was declared dead counts as lost for 15 minutes.")
	for _, state := range []string{"up", "leaving", "lost"} {
		m.writeSample("catga_members", float64(states[state]), "state", state)
	}
	for _, g := range []struct {
		name, help string
		of         func(cluster.KindOverview) float64
	}{
		{"catga_queue_waiting", "Backlog: durable messages that have not started.", func(k cluster.KindOverview) float64 {
			return float64(k.Waiting)
		}},
		{"catga_queue_oldest_seconds", "Age of the oldest message in the backlog.", func(k cluster.KindOverview) float64 {
			if k.Waiting == 0 {
				return 0
			}
			return max(now.Sub(k.Oldest), 0).Seconds()
		}},
		{"catga_queue_retrying", "Failed messages waiting for a retry.", func(k cluster.KindOverview) float64 {
			return float64(k.Retrying)
		}},
		{"catga_queue_handlers", "Nodes that handle the kind.", func(k cluster.KindOverview) float64 {
			return float64(len(v.Handlers(k.Kind)))
		}},
		{
			"catga_dead_letters", "Messages that failed permanently or ran out of retries.",
			func(k cluster.KindOverview) float64 {
				return float64(k.Dead)
			},
		},
	} {
		m.writeFamily(g.name, "gauge", g.help)
		for _, k := range o.Kinds {
			m.writeSample(g.name, g.of(k), "kind", k.Kind)
		}
	}
}

func (m *metrics) writeFailureMetrics(all []cluster.FailureOverview, now time.Time) {
	m.writeFamily("catga_queue_failing_seconds", "gauge", "How long a kind or one of its messages has kept failing; absent otherwise.")
	for _, f := range all {
		scope := "message"
		if f.Widespread {
			scope = "kind"
		}
		m.writeSample("catga_queue_failing_seconds", max(now.Sub(f.Since), 0).Seconds(), "kind", f.Kind, "scope", scope)
	}
}

func (m *metrics) writeMailMetrics(o cluster.Overview, now time.Time) {
	ids := slices.Sorted(maps.Keys(o.Mail))
	m.writeFamily("catga_mailbox_waiting", "gauge", "Unstarted messages in the mailbox of a node; absent if it is empty.")
	for _, id := range ids {
		m.writeSample("catga_mailbox_waiting", float64(o.Mail[id]), "node", id)
	}
	m.writeFamily("catga_mailbox_oldest_seconds", "gauge", "Age of the oldest unstarted message in the mailbox of a node.")
	for _, id := range ids {
		m.writeSample("catga_mailbox_oldest_seconds", max(now.Sub(cmp.Or(o.OldestMail[id], now)), 0).Seconds(), "node", id)
	}
}

// writeFlowMetrics writes the metrics of limits, lanes and keys. The names of lanes and keys are customer data and
// unbounded in number, so they are never labels.
func (m *metrics) writeFlowMetrics(o cluster.Overview) {
	m.writeFamily("catga_queue_held", "gauge", "1 for the limit that holds the messages of a kind back.")
	for _, f := range o.Flows {
		for _, limit := range []cluster.Bottleneck{
			cluster.BottleneckKindRate, cluster.BottleneckLaneRate, cluster.BottleneckLaneConcurrency, cluster.BottleneckLanePaused,
			cluster.BottleneckClusterLimit, cluster.BottleneckSlots, cluster.BottleneckPerLane, cluster.BottleneckBackoff,
			cluster.BottleneckSharedLimit,
		} {
			m.writeSample("catga_queue_held", boolToFloat(f.HeldBy == limit), "kind", f.Kind, "limit", string(limit))
		}
	}
	for _, g := range []struct {
		name, help string
		of         func(cluster.FlowOverview) int
	}{
		{"catga_queue_unlimited_handlers", "Nodes that handle a limited kind without its limits.", func(f cluster.FlowOverview) int {
			return len(f.Unlimited)
		}},
		{"catga_lanes_active", "Lanes with waiting or running messages.", func(f cluster.FlowOverview) int { return f.Lanes }},
		{"catga_lanes_paused_backlog", "Waiting messages in paused lanes.", func(f cluster.FlowOverview) int { return f.Paused }},
		{"catga_lanes_largest_backlog", "Waiting messages in the largest lane.", func(f cluster.FlowOverview) int {
			if len(f.Largest) == 0 {
				return 0
			}
			return f.Largest[0].Waiting
		}},
		{"catga_lanes_full", "How many of the 10 largest lanes reject sends.", func(f cluster.FlowOverview) int {
			return len(findFullLanes(f))
		}},
	} {
		m.writeFamily(g.name, "gauge", g.help)
		for _, f := range o.Flows {
			m.writeSample(g.name, float64(g.of(f)), "kind", f.Kind)
		}
	}
	m.writeFamily("catga_queue_largest_key", "gauge", "Unfinished messages of the key with the longest queue.")
	for n, k := range o.Keys {
		if n == 0 || o.Keys[n-1].Kind != k.Kind { // The longest key of each kind comes first.
			m.writeSample("catga_queue_largest_key", float64(k.Waiting), "kind", k.Kind)
		}
	}
}

func (m *metrics) writePauseMetrics(o cluster.Overview, now time.Time) {
	m.writeFamily("catga_queue_paused_handlers", "gauge", "Nodes that have paused the kind for themselves.")
	for _, k := range o.Kinds {
		m.writeSample("catga_queue_paused_handlers", float64(k.Paused), "kind", k.Kind)
	}
	m.writeFamily("catga_queue_paused_seconds", "gauge", "Duration of the persistent pause of a kind; absent without one.")
	for _, p := range o.PausedKinds {
		m.writeSample("catga_queue_paused_seconds", max(now.Sub(p.Since), 0).Seconds(), "kind", p.Kind)
	}
	m.writeFamily("catga_queue_unconfirmed_handlers", "gauge", "Nodes that have not confirmed the persistent pause of a kind.")
	for _, p := range o.PausedKinds {
		m.writeSample("catga_queue_unconfirmed_handlers", float64(len(p.Unconfirmed)), "kind", p.Kind)
	}
}

// writeGroupMetrics writes the metrics of each subscription. One that cannot be read has no figures, because zeros would
// look healthy.
func (m *metrics) writeGroupMetrics(all []cluster.SubscriptionOverview, now time.Time) {
	type subscription = cluster.SubscriptionOverview
	m.writeFamily("catga_group_readable", "gauge", "1 if the position and the stream of a subscription can be read.")
	for _, s := range all {
		m.writeSample("catga_group_readable", boolToFloat(s.Err == nil), "group", s.Group, "kind", s.Kind)
	}
	for _, g := range []struct {
		name, help string
		of         func(subscription) float64
	}{
		{"catga_group_lag", "Events that a subscription has not handled yet.", func(s subscription) float64 {
			return float64(s.Lag)
		}},
		{"catga_group_oldest_seconds", "Age of the oldest unhandled event.", func(s subscription) float64 {
			return max(now.Sub(cmp.Or(s.Oldest, now)), 0).Seconds()
		}},
		{
			"catga_group_retention_used_ratio", "Share of the retention that the oldest unhandled event has used up.",
			func(s subscription) float64 { return s.RetentionUsed },
		},
		// This is not a counter, because an upper bound can be corrected downwards.
		{"catga_group_lost_events", "Events that retention removed before they were handled.", func(s subscription) float64 {
			return float64(s.Lost)
		}},
	} {
		m.writeFamily(g.name, "gauge", g.help)
		for _, s := range all {
			if s.Err == nil {
				m.writeSample(g.name, g.of(s), "group", s.Group, "kind", s.Kind)
			}
		}
	}
}

func (m *metrics) writeStorageMetrics(r capacity.Report, o cluster.Overview) {
	m.writeServerMetrics(r.Replication)
	m.writeBackupMetrics(r.Backups, r.Time)
	m.writeFamily("catga_storage_full", "gauge", "1 if NATS refuses writes because the account or the server is full.")
	m.writeSample("catga_storage_full", boolToFloat(!o.StorageFullSince.IsZero()))
	m.writeFamily("catga_stream_unavailable", "gauge", "1 for a stream that is missing or has no quorum; absent otherwise.")
	for _, s := range r.Unavailable {
		m.writeSample("catga_stream_unavailable", 1, "stream", s.Name)
	}
	m.writeFamily("catga_stream_bytes", "gauge", "Size of a stream that rejects writes when it is full.")
	for _, s := range r.Streams {
		m.writeSample("catga_stream_bytes", float64(s.Bytes), "stream", s.Name)
	}
	m.writeFamily("catga_stream_limit_bytes", "gauge", "Size at which a stream is full.")
	for _, s := range r.Streams {
		m.writeSample("catga_stream_limit_bytes", float64(s.Usable), "stream", s.Name)
	}
	m.writeFamily("catga_jobs_retention_seconds", "gauge", "Effective retention of finished jobs; absent without jobs.")
	if d := r.JobRetention.Effective; d > 0 {
		m.writeSample("catga_jobs_retention_seconds", d.Seconds())
	}
}

func (m *metrics) writeJobMetrics(kinds map[string]Kind, now time.Time) {
	names := slices.Sorted(maps.Keys(kinds))
	m.writeFamily("catga_jobs_suspended", "gauge", "Jobs that sleep or wait; absent for a kind without any.")
	for _, name := range names {
		m.writeSample("catga_jobs_suspended", float64(kinds[name].Suspended), "kind", name)
	}
	m.writeFamily("catga_jobs_suspended_oldest_seconds", "gauge", "Duration of the longest of those waits.")
	for _, name := range names {
		m.writeSample("catga_jobs_suspended_oldest_seconds", max(now.Sub(kinds[name].SuspendedSince), 0).Seconds(), "kind", name)
	}
}

// readSuspended returns the kinds that have suspended jobs, without the rest of a State. It returns none until they have
// all been counted once, which takes several scrapes for a large bucket.
func (i *Inspector) readSuspended(ctx context.Context) map[string]Kind {
	select {
	case i.lock <- struct{}{}:
		defer func() { <-i.lock }()
	case <-ctx.Done():
		return nil
	}
	timers, err := i.readStream(ctx, wire.Waits)
	if err != nil {
		return nil
	}
	s := &State{Kinds: map[string]Kind{}, evidence: &evidence{streams: map[wire.Stream]streamInfo{wire.Waits: timers}}}
	i.addSuspended(ctx, s)
	if s.SuspendedPartial {
		return nil
	}
	return s.Kinds
}
