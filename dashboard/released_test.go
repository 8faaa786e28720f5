package dashboard_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
	"github.com/catga/catga-go/jobs"
)

// These tests compare the HTTP interfaces with golden files. They ignore all text that is meant for people.

func TestReleasedRoutes(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	facts := releasetest.Facts{}
	recordBasicRoutes(t, facts)
	recordManagementRoutes(t, facts)
	if err := facts.Check("testdata/routes.txt"); err != nil {
		t.Error(err)
	}
}

// serveReleasedRoutes serves a dashboard that allows everything, and under /readonly one with the default authorization.
func serveReleasedRoutes(t *testing.T, node *cluster.Node) *httptest.Server {
	t.Helper()
	allowAll := func(*http.Request, dashboard.Action) error { return nil }
	optIn := []dashboard.Action{dashboard.Run, dashboard.Signal, dashboard.Discard, dashboard.Seek, dashboard.Configure, dashboard.Retire}
	optIn = append(optIn, dashboard.StateValues) // Release f4d5127d showed state under Bodies, which was a mistake.
	mux := http.NewServeMux()
	mux.Handle("/", dashboard.Handler(node, dashboard.Config{Authorize: allowAll, Enable: optIn, Demo: inertDemo{}}))
	mux.Handle("/api/v1/history", dashboard.Handler(node, dashboard.Config{})) // That of a demo is empty.
	mux.Handle("/readonly/", http.StripPrefix("/readonly", dashboard.Handler(node, dashboard.Config{})))
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	return srv
}

func recordBasicRoutes(t *testing.T, facts releasetest.Facts) {
	t.Helper()
	node := startNodeWithDeadLetters(t)
	srv := serveReleasedRoutes(t, node)
	var newest string
	for letter, err := range node.DeadLetters().List(t.Context(), "job") {
		if err != nil {
			t.Fatal(err)
		}
		newest = fmt.Sprint(letter.Seq)
	}
	for _, request := range []string{
		"GET /", "GET /api/v1/state", "GET /api/v1/live", "GET /api/v1/history", "GET /api/v1/history?service=a",
		"GET /api/v1/nodes/a", "GET /api/v1/kinds/job", "GET /api/v1/owners", "GET /api/v1/owners/key/k",
		"GET /api/v1/doctor", "GET /api/v1/dead", "GET /api/v1/dead?group=kind:job&limit=1&before=SEQ",
		"GET /readonly/api/v1/dead?group=kind:job", `POST /readonly/api/v1/dead/drop {"seqs":[SEQ]}`,
		"GET /api/v1/nothing", "GET /api/v1/nodes/nobody", "GET /api/v1/kinds/nothing",
		"GET /api/v1/dead?group=kind:job&limit=0", "POST /api/v1/dead/drop {}",
		`POST /api/v1/dead/drop {"seqs":[SEQ]}`, `POST /api/v1/dead/drop {"seqs":[999]}`,
		`POST /api/v1/dead/replay {"group":"kind:job","limit":1,"until":"2100-01-01T00:00:00Z"}`,
		`POST /api/v1/kinds/job/pause {"nodes":["a"]}`, "POST /api/v1/kinds/job/resume {}",
		`POST /api/v1/demo/kill {"node":"a"}`, `POST /api/v1/demo/hang {"node":"a"}`,
		`POST /api/v1/demo/start {"node":"a"}`,
	} {
		if err := recordResponse(t.Context(), facts, srv, request, strings.NewReplacer("SEQ", newest)); err != nil {
			t.Errorf("%s: %v", request, err)
		}
	}
}

func recordManagementRoutes(t *testing.T, facts releasetest.Facts) {
	t.Helper()
	node := startNodeWithWorkload(t)
	srv := serveReleasedRoutes(t, node)
	failed, err := jobs.Inspect(t.Context(), node, "failed")
	if err != nil {
		t.Fatal(err)
	}
	placeholders := []string{"SEQ", fmt.Sprint(failed.DeadLetter)}
	for name, f := range map[string]cluster.QueuedFilter{
		"EVENT":    {Group: "billing", State: cluster.QueuedRetrying},
		"READY":    {Lane: "org", Limit: 1},
		"RETRYING": {Kind: "ledger", State: cluster.QueuedRetrying},
	} {
		for m, err := range node.Queued().Find(t.Context(), f) {
			if err != nil {
				t.Fatal(err)
			}
			placeholders = append(placeholders, name, m.Ref)
		}
	}
	for _, request := range []string{
		"GET /api/v1/state", "GET /api/v1/doctor", "GET /api/v1/kinds/render", "GET /api/v1/kinds/ledger",
		"GET /api/v1/kinds/billing.on.paid", "GET /readonly/api/v1/kinds/render", "GET /api/v1/paused", "GET /api/v1/groups",
		"GET /api/v1/streams", "GET /api/v1/dead/SEQ", "GET /api/v1/dead?lane=org&header=Tenant=t",
		"GET /api/v1/dead?group=kind:render", "GET /api/v1/jobs", "GET /api/v1/jobs?limit=1", "GET /readonly/api/v1/jobs",
		"GET /api/v1/jobs?kind=export&state=failed&label=customer=17&since=2000-01-01T00:00:00Z&until=2100-01-01T00:00:00Z",
		"GET /api/v1/job?id=done", "GET /api/v1/job?id=failed", "GET /api/v1/job?id=delayed", "GET /api/v1/job?id=suspended",
		"GET /api/v1/job?id=suspended-child", "GET /api/v1/queued", "GET /readonly/api/v1/queued",
		"GET /api/v1/queued?kind=ledger&key=k&header=Tenant=t&limit=1", "GET /api/v1/queued?node=a&id=mail&state=delayed",
		"GET /api/v1/queued/count?lane=org", "GET /api/v1/queued?group=billing", "GET /api/v1/jobs/count",
		"GET /api/v1/jobs?waits_for=any", "GET /api/v1/job?id=booked", "GET /api/v1/job?id=undoing", "GET /api/v1/job?id=undone",
		"GET /api/v1/findings", "GET /api/v1/jobs?status=undoing", "GET /api/v1/owners",
		"GET /api/v1/presence", "GET /api/v1/presence/users?prefix=a&limit=1", "GET /readonly/api/v1/presence/users",
		"GET /api/v1/schedules", "GET /api/v1/owners/task?spread=scrape&key=site", "GET /api/v1/stores",
		"GET /api/v1/stores/accounts?prefix=a", "GET /readonly/api/v1/stores", "GET /readonly/api/v1/stores/accounts",
		"GET /api/v1/stores/nothing",

		"GET /api/v1/job?id=nothing", "GET /readonly/api/v1/job?id=done", "GET /api/v1/jobs?nonsense=1",
		"GET /readonly/api/v1/queued?key=k", "GET /api/v1/dead/999", `POST /api/v1/job/retry {"id":"done"}`,
		`POST /api/v1/job/delete {"id":"delayed"}`, `POST /api/v1/queued/run {"ref":"READY"}`,
		"POST /api/v1/queued/purge?lane=org {}", `POST /api/v1/groups/skip {"group":"nobody","to":"end"}`,
		`POST /api/v1/schedules/trigger {"name":"nothing"}`, `POST /api/v1/streams/events {"max_age_ms":1}`,
		`POST /readonly/api/v1/queued/drop {"ref":"READY"}`, `POST /api/v1/job/retry {"id":"done","children":true}`,
		`POST /api/v1/job/signal {"id":"booked","name":"paid","value":17,"check":true}`,
		"GET /readonly/api/v1/findings", `POST /api/v1/nodes/a/retire {"mail":"reroute"}`, "GET /api/v1/presence/nothing",

		`POST /api/v1/job/skip-undo {"id":"undoing","name":"release"}`,
		`POST /api/v1/queued/dead-letter {"ref":"EVENT"}`,
		`POST /api/v1/queued/run {"ref":"RETRYING"}`, `POST /api/v1/queued/drop {"ref":"READY"}`,
		"POST /api/v1/queued/purge?lane=org&before=2100-01-01T00:00:00Z {}", `POST /api/v1/job/retry {"id":"failed"}`,
		`POST /api/v1/job/cancel {"id":"delayed","children":true}`, `POST /api/v1/job/delete {"id":"done"}`,
		`POST /api/v1/job/signal {"id":"suspended","name":"approval","value":"yes"}`,
		`POST /api/v1/groups/rewind {"group":"billing","to":"beginning"}`,
		`POST /api/v1/groups/skip {"group":"billing","to":"end","subscriptions":["paid"]}`,
		`POST /api/v1/schedules/trigger {"name":"daily"}`, `POST /api/v1/streams/dead {"max_age_ms":3600000000,"force":true}`,
		`POST /api/v1/kinds/render/pause {"persistent":true}`, `POST /api/v1/kinds/parked/resume {"persistent":true}`,
		`POST /api/v1/schedules/pause {"name":"daily"}`, `POST /api/v1/schedules/resume {"name":"daily"}`,
	} {
		if err := recordResponse(t.Context(), facts, srv, request, strings.NewReplacer(placeholders...)); err != nil {
			t.Errorf("%s: %v", request, err)
		}
	}
}

// recordResponse sends a request of the form "METHOD PATH [BODY]" and adds the response to facts.
func recordResponse(ctx context.Context, facts releasetest.Facts, srv *httptest.Server, request string, placeholders *strings.Replacer) error {
	method, rest, _ := strings.Cut(placeholders.Replace(request), " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(ctx, method, srv.URL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := srv.Client().Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil {
		return err
	}
	facts.Add("%s: %d %s", request, resp.StatusCode, mediaType)
	switch mediaType {
	case "application/json":
		document, err := io.ReadAll(resp.Body)
		return errors.Join(err, facts.AddJSON(request, document))
	case "text/event-stream":
		lines := bufio.NewScanner(resp.Body)
		for n := 1; n <= 2 && lines.Scan(); {
			if name, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
				facts.Add("%s: event %d is %s", request, n, name)
			} else if document, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				if n == 1 { // The contents of the later events, which are patches, depend on timing.
					err = facts.AddJSON(request, []byte(document))
				}
				n++
			}
		}
		return errors.Join(err, lines.Err())
	}
	return nil
}

func TestReleasedMetrics(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	facts := releasetest.Facts{}
	recordMetrics(t, facts, startNodeWithDeadLetters(t), "catga_ready")
	recordMetrics(t, facts, startNodeWithWorkload(t), "catga_jobs_suspended{")
	if err := facts.Check("testdata/metrics.txt"); err != nil {
		t.Error(err)
	}
}

// recordMetrics records the first scrape that contains a text. On a busy machine, counting jobs takes several.
func recordMetrics(t *testing.T, facts releasetest.Facts, node *cluster.Node, awaited string) {
	t.Helper()
	var w *httptest.ResponseRecorder
	metrics := dashboard.Metrics(node)
	natstest.Eventually(t, "a scrape has "+awaited, func() bool {
		w = httptest.NewRecorder()
		metrics.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return strings.Contains(w.Body.String(), awaited)
	})
	bucketBound := regexp.MustCompile(`le="[^+"]+"`)
	for line := range strings.SplitSeq(strings.TrimSpace(w.Body.String()), "\n") {
		if family, ok := strings.CutPrefix(line, "# TYPE "); ok {
			facts.Add("%s", family)
		} else if !strings.HasPrefix(line, "#") {
			series, _, _ := strings.Cut(bucketBound.ReplaceAllString(line, `le="N"`), " ")
			name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
			for label := range strings.SplitSeq(labels, ",") {
				facts.Add("%s{%s}", name, label)
			}
		}
	}
}

func startNodeWithWorkload(t *testing.T) *cluster.Node {
	t.Helper()
	node := clustertest.New(t).Join(cluster.Config{Node: "a"}, releasetest.HandleWorkload)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := releasetest.StartWorkload(ctx, node); err != nil {
		t.Fatal(err)
	}
	return node
}

// startNodeWithDeadLetters starts a cluster of one node, which has a schedule, leads an election, and has turned three
// messages of the kind "job" into dead letters.
func startNodeWithDeadLetters(t *testing.T) *cluster.Node {
	t.Helper()
	elected := make(chan struct{}, 10)
	cfg := cluster.Config{Node: "a", Endpoint: "http://127.0.0.1:1", Metadata: map[string]string{"zone": "z", "version": "1"}}
	node := clustertest.New(t).Join(cfg, func(n *cluster.Node) {
		n.HandleRaw("job", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			return cluster.Raw{}, cluster.Permanent(errors.New("out of stock"))
		})
		cluster.Lead(n, "billing", func(ctx context.Context, _ cluster.Term) error {
			elected <- struct{}{}
			<-ctx.Done()
			return nil
		})
	})
	job := cluster.Raw{Name: "job", Data: []byte("{}")}
	err := node.Schedule(t.Context(), "yearly", "@every 8760h", job)
	for range 3 {
		err = errors.Join(err, node.Send(t.Context(), cluster.Key("k"), job, cluster.Header("Tenant", "t")))
	}
	if err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the jobs are dead letters", func() bool {
		groups, err := node.DeadLetters().Groups(t.Context(), cluster.DeadFilter{})
		return err == nil && len(groups) == 1 && groups[0].Count == 3
	})
	<-elected
	return node
}

// inertDemo enables the routes of the demo without acting on any process.
type inertDemo struct{}

func (inertDemo) Ledger(context.Context) dashboard.Ledger { return dashboard.Ledger{} }
func (inertDemo) Kill(context.Context, string) error      { return nil }
func (inertDemo) Hang(context.Context, string) error      { return nil }
func (inertDemo) Start(context.Context, string) error     { return nil }
