package dashboard

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func scrape(n *cluster.Node) string {
	w := httptest.NewRecorder()
	Metrics(n).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return w.Body.String()
}

// Each line is what Prometheus reads, and only one node tells what is true for all.
func TestMetrics(t *testing.T) {
	s := newShop(t)
	s.send(t, "1", "2", "3", "4", "5")
	var a string
	for _, want := range []string{
		`catga_queue_waiting{kind="job"} 1`, `catga_handlers_active{kind="job"} 2`, `catga_members{state="up"} 2`, `catga_nats_connected 1`,
		`catga_queue_handlers{kind="job"} 2`,
	} {
		natstest.Eventually(t, want, func() bool {
			a = scrape(s.a)
			return strings.Contains(a, "\n"+want+"\n")
		})
	}
	line := regexp.MustCompile(`^(# (HELP|TYPE) [a-z_]+ .+|[a-z_]+(\{[a-z]+="[^"]*"(,[a-z]+="[^"]*")*\})? [0-9.e+-]+)$`)
	for l := range strings.SplitSeq(strings.TrimSpace(a), "\n") {
		if !line.MatchString(l) {
			t.Errorf("Prometheus cannot read %q", l)
		}
	}
	if b := scrape(s.b); strings.Contains(b, "catga_queue_") || !strings.Contains(b, "catga_handlers_active") {
		t.Errorf("the younger node tells\n%s", b)
	}
	close(s.free)
	natstest.Eventually(t, "all are done", func() bool {
		return strings.Contains(scrape(s.a), "\ncatga_queue_waiting{kind=\"job\"} 0\n") && strings.Contains(scrape(s.a), `le="+Inf"} `)
	})
}

// The rules and the dashboard use only metrics that a node tells.
func TestRulesUseKnownMetrics(t *testing.T) {
	s := newShop(t)
	told := map[string]bool{}
	for l := range strings.SplitSeq(scrape(s.a), "\n") {
		if _, name, ok := strings.Cut(l, "# TYPE "); ok {
			name, kind, _ := strings.Cut(name, " ")
			told[name] = true
			if kind == "histogram" {
				told[name+"_bucket"], told[name+"_count"] = true, true
			}
		}
	}
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	data, err := os.ReadFile("prometheus/grafana.json")
	if err != nil || json.Unmarshal(data, &board) != nil || len(board.Panels) == 0 {
		t.Fatalf("the Grafana dashboard cannot be read: %v", err)
	}
	rules, err := os.ReadFile("prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	exprs := regexp.MustCompile(`(?m)^ +expr: (.+)$`).FindAllStringSubmatch(string(rules), -1)
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			exprs = append(exprs, []string{"", target.Expr})
		}
	}
	if len(exprs) < 10 {
		t.Fatalf("found %d expressions", len(exprs))
	}
	for _, expr := range exprs {
		names := regexp.MustCompile(`catga_[a-z_]+`).FindAllString(expr[1], -1)
		if len(names) == 0 {
			t.Errorf("%s uses no metric", expr[1])
		}
		for _, name := range names {
			if !told[name] {
				t.Errorf("%s: no node tells %s", expr[1], name)
			}
		}
	}
}

// When all nodes are down, all metrics vanish. One rule must fire on the absence of a series that a healthy cluster has.
func TestAnAlertFiresWithoutNodes(t *testing.T) {
	s := newShop(t)
	rules, err := os.ReadFile("prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`(?m)^ +expr: absent\((\S+) > 0\)$`).FindSubmatch(rules)
	if rule == nil {
		t.Fatal("no rule fires when the metrics are absent")
	}
	series := "\n" + string(rule[1]) + " 2\n"
	natstest.Eventually(t, "a healthy cluster reports"+series, func() bool { return strings.Contains(scrape(s.a), series) })
}
