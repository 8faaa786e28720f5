//go:build long

package story

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const scrapeInterval = 3 * time.Second

// monitor scrapes the service as Prometheus would, and reports findings and critical alerts as incidents.
type monitor struct {
	fleet   *fleet
	rules   []alertRule
	pending map[string]time.Time // since when the condition of each alert has held
}

func (m *monitor) scrape() {
	processes := m.fleet.listRunning()
	pages := make([]string, len(processes))
	var scrapes sync.WaitGroup
	for i, p := range processes {
		scrapes.Go(func() {
			page, err := get(p.url + "/metrics")
			if err != nil {
				m.fleet.addIncident("failed scrape", p.name+": "+err.Error())
			}
			pages[i] = string(page)
		})
	}
	scrapes.Wait()
	samples := strings.Split(strings.Join(pages, "\n"), "\n")
	for _, sample := range samples {
		if strings.HasPrefix(sample, "catga_findings{") {
			title := finding(readLabel(sample, "code") + " " + readLabel(sample, "subject"))
			m.fleet.addIncident(string(title), sample)
		}
	}
	pending := map[string]time.Time{}
	for _, rule := range m.rules {
		for _, series := range rule.evaluate(samples) {
			alert := rule.name + " " + series
			pending[alert] = cmp.Or(m.pending[alert], time.Now())
			if time.Since(pending[alert]) >= rule.duration {
				m.fleet.addIncident("critical alert "+rule.name, series)
			}
		}
	}
	m.pending = pending
}

// An alertRule is a rule of the shipped alerts.yml, in the small part of PromQL that the file uses.
type alertRule struct {
	name       string
	duration   time.Duration
	isAbsent   bool
	metric     string
	matchers   [][]string // the submatches of matcherSyntax
	comparison string
}

var (
	expressionSyntax = regexp.MustCompile(`(?m)expr: (max by \(.*?\) \(|absent\()?(\w+)(\{[^}]*\})?( == 0| > 0)?\)?$`)
	matcherSyntax    = regexp.MustCompile(`(\w+)(=~|!~|!=|=)"(.*?)"`)
	durationSyntax   = regexp.MustCompile(`for: (\w+)`)
)

func readCriticalRules(t *testing.T) (rules []alertRule) {
	file := string(must(os.ReadFile("../../dashboard/prometheus/alerts.yml")))
	for _, text := range strings.Split(file, "- alert: ")[1:] {
		if !strings.Contains(text, "severity: critical") {
			continue
		}
		expression := expressionSyntax.FindStringSubmatch(text)
		duration := durationSyntax.FindStringSubmatch(text)
		if expression == nil || duration == nil {
			t.Fatalf("this test cannot evaluate the rule %s", text)
		}
		rules = append(rules, alertRule{
			name:       strings.Fields(text)[0],
			duration:   must(time.ParseDuration(duration[1])),
			isAbsent:   expression[1] == "absent(",
			metric:     expression[2],
			matchers:   matcherSyntax.FindAllStringSubmatch(expression[3], -1),
			comparison: expression[4],
		})
	}
	if len(rules) == 0 {
		t.Fatal("alerts.yml has no critical rule")
	}
	return rules
}

// evaluate returns the series for which the rule's condition holds.
func (r alertRule) evaluate(samples []string) (matching []string) {
	for _, sample := range samples {
		if r.matches(sample) {
			matching = append(matching, sample[:strings.LastIndex(sample, " ")])
		}
	}
	switch {
	case !r.isAbsent:
		return matching
	case len(matching) == 0:
		return []string{"no " + r.metric}
	}
	return nil
}

func (r alertRule) matches(sample string) bool {
	if !strings.HasPrefix(sample, r.metric+"{") && !strings.HasPrefix(sample, r.metric+" ") {
		return false
	}
	for _, m := range r.matchers {
		isNegated := strings.HasPrefix(m[2], "!")
		if must(regexp.MatchString("^("+m[3]+")$", readLabel(sample, m[1]))) == isNegated {
			return false
		}
	}
	return r.comparison == "" || strings.HasSuffix(sample, " 0") == (r.comparison == " == 0")
}

func readLabel(sample, name string) string {
	for _, m := range matcherSyntax.FindAllStringSubmatch(sample, -1) {
		if m[1] == name {
			return m[3]
		}
	}
	return ""
}

// varz is the state of one run of a NATS server.
type varz struct {
	ID          string `json:"server_id"`
	Name        string `json:"server_name"`
	Connections int    `json:"connections"`
	Accepted    int    `json:"total_connections"`
}

func readVarz(monitorURL string) (varz, error) { return getJSON[varz](monitorURL + "/varz") }

// reportNewConnections also covers the connections that the service cannot see, such as lifelines.
func (w *week) reportNewConnections() {
	for _, url := range w.monitorURLs {
		server, err := readVarz(url)
		if err != nil {
			continue // The server is down.
		}
		if added := server.Accepted - w.accepted[server.ID]; added > 0 {
			w.addIncident(string(newConnection), fmt.Sprintf("%s has accepted %d", server.Name, added))
		}
		w.accepted[server.ID] = server.Accepted
	}
}

// resources are sums over all servers or all copies.
type resources struct{ consumers, connections, goroutines int }

// stackSyntax matches the number of goroutines with one stack, and that stack.
var stackSyntax = regexp.MustCompile(`(?m)^(\d+) @.*\n((?:#.*\n)*)`)

func (w *week) countResources() (sum resources) {
	for _, url := range w.monitorURLs {
		sum.connections += must(readVarz(url)).Connections
		sum.consumers += must(getJSON[struct{ Consumers int }](url + "/jsz")).Consumers
	}
	for _, p := range w.listRunning() {
		profile := string(must(get(p.url + "/goroutines?debug=1")))
		w.logf("%s %s", p.name, profile)
		for _, stack := range stackSyntax.FindAllStringSubmatch(profile, -1) {
			// An embedded nats-server that has restarted keeps another goroutine per stream.
			if !strings.Contains(stack[2], "(*msgBlock).flushLoop") {
				sum.goroutines += must(strconv.Atoi(stack[1]))
			}
		}
	}
	return sum
}
