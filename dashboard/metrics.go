package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
)

const metricsTimeout = 5 * time.Second // Prometheus's default scrape timeout is 10 s

// Metrics returns a handler that serves the metrics of node in the Prometheus text format. Programs that use
// OpenTelemetry can use the module github.com/catga/catga-go/otel instead.
//
// Every member reports its own handlers. Cluster-wide metrics, such as the backlog, are reported only by the oldest
// member and by observers, so scrape all nodes and aggregate those metrics with max. They are omitted while NATS is
// unreachable.
func Metrics(node *cluster.Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), metricsTimeout)
		defer cancel()
		m := &metrics{}
		m.writeNodeMetrics(node)
		if reportsClusterMetrics(node) {
			if o, err := node.Overview(ctx); err == nil { // catga_nats_connected reports an outage
				m.writeClusterMetrics(node.View(), o, time.Now())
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
		if one.Reason != cluster.ReasonLeft && now.Sub(one.LastSeen) < recentPeriod {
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
