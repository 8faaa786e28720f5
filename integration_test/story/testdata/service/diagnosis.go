package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/dashboard"
)

// transientFindings mean that a node or a replica is slow at this moment.
var transientFindings = []string{
	"timed_out", "node_silent", "node_starved", "node_unreachable", "nats_away", "jetstream_stopped", "quorum_lost",
	"server_down", "server_lagging", "server_stalled", "stream_degraded", "stream_unavailable",
}

func (s *service) readFindings(ctx context.Context) ([]dashboard.Finding, error) {
	state, err := s.inspector.State(ctx)
	if err != nil {
		return nil, err
	}
	state.Complete(0)
	return state.Findings, nil
}

// reportLastingFindings fails as long as there is a transient finding.
func (s *service) reportLastingFindings(ctx context.Context) error {
	findings, err := s.readFindings(ctx)
	if err != nil {
		return err
	}
	for _, f := range findings {
		if slices.Contains(transientFindings, f.Code) {
			return fmt.Errorf("the finding %s stays: %s", f.Code, f.Title)
		}
	}

	reportFindings("finding", findings)
	return nil
}

// reportInterimFindings reports what an operator sees while a copy is absent.
func (s *service) reportInterimFindings(ctx context.Context) error {
	findings, err := s.readFindings(ctx)
	reportFindings("interim finding", findings)
	return err
}

func reportFindings(title string, findings []dashboard.Finding) {
	for _, f := range findings {
		report(event{Text: fmt.Sprint(title, " ", f.Code, " ", f.Level, " ", f.Subject), Detail: f.Title + ": " + f.Detail})
	}
}

var (
	counterSyntax = regexp.MustCompile(`(?m)^(\w+_(?:total|count)(?:\{.*\})?) (\d+)$`)
	kindSyntax    = regexp.MustCompile(`kind="(.*?)"`)
)

// reportCounters reports the counters of Node.Stats and of the metrics. A process does that once, as its last act.
func (s *service) reportCounters() {
	for _, stats := range s.node.Stats() {
		reportCounter(stats.Kind, "Stats.Received", int(stats.Received))
		reportCounter(stats.Kind, "Stats.Calls", int(stats.Calls))
		reportCounter(stats.Kind, "Stats.Failed", int(stats.Failed))
		reportCounter(stats.Kind, "Stats.Retried", int(stats.Retried))
		reportCounter(stats.Kind, "Stats.Dead", int(stats.Dead))
	}

	page := httptest.NewRecorder()
	dashboard.Metrics(s.node).ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, sample := range counterSyntax.FindAllStringSubmatch(page.Body.String(), -1) {
		var kind string
		if label := kindSyntax.FindStringSubmatch(sample[1]); label != nil {
			kind = label[1]
		}
		value, _ := strconv.Atoi(sample[2]) // The pattern matches only digits.
		reportCounter(kind, sample[1], value)
	}
}

func reportCounter(kind, name string, value int) {
	if value > 0 {
		report(event{Operation: strings.TrimPrefix(kind, "audit.on."), Text: "counter " + name, Counter: value})
	}
}
