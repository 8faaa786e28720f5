package dashboard

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/gauges"
)

const metricsTimeout = 9 * time.Second // Prometheus's default scrape timeout is 10 s

// Metrics returns a handler that serves the metrics of node in the Prometheus text format. Programs that use
// OpenTelemetry can use the module github.com/catga/catga-go/otel instead.
//
// Every member reports its own handlers. Cluster-wide metrics, such as the backlog, are reported only by the oldest
// member and by observers, so scrape all nodes and aggregate those metrics with max. They are omitted while NATS is
// unreachable.
func Metrics(node *cluster.Node) http.Handler {
	inspector, reader := Inspect(node), gauges.NewReader(node)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), metricsTimeout)
		defer cancel()
		m := &metrics{}
		m.writeNodeMetrics(node)
		m.writeFamilies(reader.ReadNode())
		families, err := reader.ReadCluster(ctx) // catga_nats_connected reports an outage.
		m.writeFamilies(families)
		if isReporter := families != nil || err != nil; isReporter {
			m.writeState(ctx, inspector)
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(m.Bytes())
	})
}

type metrics struct{ bytes.Buffer }

func (m *metrics) writeFamilies(all []gauges.Family) {
	for _, f := range all {
		kind := "gauge"
		if f.IsCounter {
			kind = "counter"
		}
		m.writeFamily(f.Prometheus, kind, f.Help)
		for _, s := range f.Samples {
			m.writeSample(f.Prometheus, s.Value, s.Labels...)
		}
	}
}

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

// writeNodeMetrics writes the metrics of this node that only Prometheus has.
func (m *metrics) writeNodeMetrics(node *cluster.Node) {
	st, stats := node.Status(), node.Stats()
	m.writeFamily("catga_nats_connected", "gauge", "1 if this node is connected to NATS.")
	m.writeSample("catga_nats_connected", boolToFloat(st.Connected && !st.Stale))
	m.writeFamily("catga_ready", "gauge", "1 if this node is ready for work.")
	m.writeSample("catga_ready", boolToFloat(st.Ready))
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

// writeState writes the metrics that come from a State.
func (m *metrics) writeState(ctx context.Context, inspector *Inspector) {
	s, err := inspector.State(ctx)
	if err != nil {
		return
	}
	s.Complete(0)
	var findings []gauges.Finding
	for _, f := range s.Findings {
		findings = append(findings, gauges.Finding{Code: f.Code, Level: f.Level, Role: f.Role, Subject: f.Subject})
	}
	m.writeFamilies([]gauges.Family{gauges.CountFindings(findings)})
	if s.StaleSince.IsZero() {
		m.writeJobMetrics(s)
	}
}

// writeJobMetrics writes no samples until all suspended jobs have been counted once, which takes several scrapes for a large bucket.
func (m *metrics) writeJobMetrics(s *State) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Kinds)), func(name string) bool {
		return s.SuspendedPartial || s.Kinds[name].Suspended == 0
	})
	m.writeFamily("catga_jobs_suspended", "gauge", "Jobs that sleep or wait; absent for a kind without any.")
	for _, name := range names {
		m.writeSample("catga_jobs_suspended", float64(s.Kinds[name].Suspended), "kind", name)
	}
	m.writeFamily("catga_jobs_suspended_oldest_seconds", "gauge", "Duration of the longest of those waits.")
	for _, name := range names {
		m.writeSample("catga_jobs_suspended_oldest_seconds", max(s.Time.Sub(s.Kinds[name].SuspendedSince), 0).Seconds(), "kind", name)
	}
}
