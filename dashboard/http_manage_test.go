package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// client calls the API of a dashboard.
type client struct {
	t *testing.T
	h http.Handler
}

func operatorOf(t *testing.T, n *cluster.Node) client {
	t.Helper()
	return client{t, Handler(n, Config{Authorize: allowAll, Enable: optInActions()})}
}

// send sends a request of the form "METHOD PATH [BODY]".
func (c client) send(request string) *httptest.ResponseRecorder {
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	w := httptest.NewRecorder()
	c.h.ServeHTTP(w, httptest.NewRequestWithContext(c.t.Context(), method, "/api/v1/"+path, strings.NewReader(body)))
	return w
}

// want checks the status of a response and that its body contains the given parts.
func (c client) want(status int, request string, parts ...string) string {
	c.t.Helper()
	w := c.send(request)
	if w.Code != status || !containsAll(w.Body.String(), parts) {
		c.t.Errorf("%s: got %d %s, want %d with %q", request, w.Code, w.Body, status, parts)
	}
	return w.Body.String()
}

func (c client) await(request string, parts ...string) {
	c.t.Helper()
	natstest.Eventually(c.t, fmt.Sprintf("%s returns %q", request, parts), func() bool {
		return containsAll(c.send(request).Body.String(), parts)
	})
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(text, p) })
}

func fetch[T any](c client, request string) (document T) {
	c.t.Helper()
	must(c.t, json.Unmarshal([]byte(c.want(http.StatusOK, request)), &document))
	return document
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// startNode needs fake time, because a node has only a second to confirm an operator's request.
func startNode(t *testing.T, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	return clustertest.New(t).Node("a", register)
}

type export struct{ Text string }

func (export) Kind() string { return "export" }

type paid struct{ Order int }

func (paid) Kind() string { return "order.paid" }

// optInRoutes maps each route that needs an entry in Config.Enable to its action.
var optInRoutes = map[string]Action{
	"job/retry": Run, "job/cancel": Discard, "job/delete": Discard, "job/signal": Signal, "queued/run": Run,
	"queued/drop": Discard, "queued/purge": Discard, "queued/dead-letter": Discard,
	"groups/rewind": Seek, "groups/skip": Seek,
	"schedules/trigger": Run, "streams/dead": Configure, "nodes/nobody/retire": Retire,
}

func TestActionsNeedEnableAndAuthorize(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, nil)
		released := client{t, Handler(n, Config{Authorize: func(_ *http.Request, a Action) error {
			if slices.Contains(optInActions(), a) {
				t.Errorf("Authorize was asked about %s, which is not enabled", a)
			}
			return nil
		}})}
		released.want(200, "GET state", `"may":["bodies","replay","drop","pause"]`)
		for path, action := range optInRoutes {
			request := "POST " + path + " {}"
			released.want(403, request, "Config.Enable")
			client{t, Handler(n, Config{Enable: optInActions()})}.want(403, request, "read-only")
			client{t, Handler(n, Config{Enable: optInActions(), Authorize: func(_ *http.Request, a Action) error {
				if a == action {
					return errors.New("not you")
				}
				return nil
			}})}.want(403, request, "not you")
			client{t, Handler(n, Config{Enable: []Action{action}, Authorize: allowAll})}.want(400, request)
		}
		nobody := client{t, Handler(n, Config{Authorize: func(_ *http.Request, a Action) error {
			if a == Read {
				return errors.New("log in")
			}
			return nil
		}})}
		for _, path := range []string{"jobs", "jobs/count", "job?id=1", "queued", "queued/count", "dead/1", "paused", "groups", "streams"} {
			nobody.want(403, "GET "+path, "log in")
		}
	})
}

func TestBadRequests(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := operatorOf(t, startNode(t, nil))
		const before = "&before=2030-01-01T00:00:00Z"
		for _, request := range []string{
			"GET jobs?state=gone", "GET jobs?kind=a*b", "GET jobs?label=customer", "GET jobs?label=a=1&label=a=2",
			"GET jobs?since=yesterday", "GET jobs?limit=-1", "GET jobs?cursor=x", "GET jobs?knid=a", "GET jobs?kind=a&kind=b",
			"GET job", "GET job?id=", "GET queued?state=gone", "GET queued?cursor=x", "GET queued?key=%zz", "GET queued/count?limit=1",
			"GET dead/x", "GET dead?key=", "GET dead?header=a=", `POST dead/drop?key=k {"seqs":[1]}`,
			`POST job/retry {"job":"1"}`, `POST job/signal {"id":"1","name":"approval"}`, `POST queued/drop {"ref":"x"}`,
			"POST queued/purge?kind=a {}", "POST queued/purge?state=ready" + before + " {}", "POST queued/purge?kind=a&key=" + before + " {}",
			"POST queued/purge?kind=a&key=x;y" + before + " {}", "POST queued/purge?kind=a" + before + ` {"key":"k"}`,
			`POST kinds/a/pause {"persistent":true,"nodes":["a"]}`, `POST kinds/a*b/pause {"persistent":true}`,
			`POST groups/skip {"group":"g"}`, `POST groups/skip {"group":"g","to":"beginning"}`,
			`POST groups/skip {"group":"g","to":"0001-01-01T00:00:00Z"}`, `POST groups/skip {"group":"g","to":"end","subscriptions":[]}`,
			`POST streams/nothing {"max_bytes":2000000}`, `POST streams/work {"max_age_ms":3600000}`, `POST streams/dead {"max_bytes":5}`,
			`POST streams/dead {"max_age_ms":9223372036854775807}`,
		} {
			c.want(400, request, `"bad_request"`)
		}
		for _, request := range []string{
			"GET job?id=1", "GET dead/1", `POST job/retry {"id":"1"}`, `POST job/delete {"id":"1"}`, `POST job/cancel {"id":"1"}`,
			`POST job/signal {"id":"1","name":"n","value":null}`, `POST schedules/trigger {"name":"never"}`,
			`POST groups/rewind {"group":"g","to":"beginning"}`,
		} {
			c.want(404, request, `"not_found"`)
		}
	})
}

func TestJobRoutes(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var fixed atomic.Bool
		n := startNode(t, func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[export]) (int64, error) {
				switch {
				case m.Body.Text == "parent":
					if err := jobs.Start(ctx, n, m.ID+"/child", cluster.Any(), export{}, cluster.After(time.Hour)); err != nil {
						return 0, err
					}
					return jobs.AwaitSignal[int64](ctx, "secret-approval", time.Hour)
				case !fixed.Load():
					return 0, cluster.Permanent(errors.New("secret error"))
				}
				return 1, nil
			})
		})
		c, viewer, ctx := operatorOf(t, n), client{t, Handler(n, Config{})}, t.Context()
		must(t, jobs.Start(ctx, n, "secret-1", cluster.Any(), export{}, jobs.Label("customer", "secret=17")),
			jobs.Start(ctx, n, "..", cluster.Any(), export{"parent"}), jobs.Start(ctx, n, "p", cluster.Any(), export{"parent"}))
		c.await("GET job?id=..", `"waits_for":"signal secret-approval"`, `"children":{"../child":{"kind":"export","state":"waiting","status":"delayed"}}`)
		c.await("GET job?id=p", "waits_for")
		c.await("GET job?id=secret-1", `"dead_letter"`)
		c.want(200, "GET job?id=../child", `"parent":".."`, `"family":[{"id":"..",`, `"depth":-1`)

		failed := fetch[jobs.Page](c, "GET jobs?kind=export&state=failed&label=customer=secret=17")
		if len(failed.Jobs) != 1 || failed.Jobs[0].ID != "secret-1" {
			t.Errorf("the failed jobs of the customer are %+v", failed)
		}
		c.want(200, "GET jobs?until=2000-01-01T00:00:00Z", `"jobs":[]`)
		first := fetch[jobs.Page](c, "GET jobs?limit=3")
		if second := fetch[jobs.Page](c, "GET jobs?cursor="+first.Next); len(first.Jobs) != 3 || len(second.Jobs) != 2 {
			t.Errorf("the pages are %+v and %+v", first, second)
		}

		letter := fmt.Sprint("GET dead/", fetch[jobs.Detail](c, "GET job?id=secret-1").DeadLetter)
		c.want(200, letter, `"id":"secret-1"`, `"job":true`, "secret error")
		if body := viewer.want(200, "GET jobs", `"state":"failed"`, `"waits_for":"signal"`); strings.Contains(body, "secret") {
			t.Errorf("a viewer without Bodies sees %s", body)
		}
		if body := viewer.want(200, letter); strings.Contains(body, "secret error") || strings.Contains(body, "secret=17") {
			t.Errorf("a viewer without Bodies sees %s", body)
		}
		viewer.want(403, "GET jobs?label=customer=17")
		viewer.want(403, "GET job?id=p")

		fixed.Store(true)
		c.want(200, `POST job/retry {"id":"secret-1"}`)
		c.await("GET job?id=secret-1", `"state":"done"`)
		c.want(404, letter)
		c.want(409, `POST job/cancel {"id":"secret-1"}`, "The request failed: the job has already finished")
		c.want(200, `POST job/delete {"id":"secret-1"}`)
		c.want(404, "GET job?id=secret-1")

		c.want(409, `POST job/delete {"id":".."}`)
		c.want(200, `POST job/signal {"id":"..","name":"secret-approval","value":9007199254740993}`)
		c.await("GET job?id=..", `"result":"9007199254740993"`)
		c.want(200, `POST job/cancel {"id":"p","children":true}`)
		c.want(200, "GET job?id=p/child", `"state":"canceled"`)
	})
}

type queuedResponse struct {
	Messages    []queuedMessage
	Count, Done int
	Before      string
	Next        string
}

// followSlices repeats a request with each cursor. It returns the sum of the responses and their number.
func followSlices(c client, request, body string) (sum queuedResponse, requests int) {
	c.t.Helper()
	for cursor := ""; ; {
		r := fetch[queuedResponse](c, request+cursor+body)
		sum.Messages, sum.Count, sum.Done = append(sum.Messages, r.Messages...), sum.Count+r.Count, sum.Done+r.Done
		if requests++; r.Next == "" || requests > 100 {
			return sum, requests
		}
		cursor = "&cursor=" + r.Next
	}
}

func TestQueuedRoutes(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var handled atomic.Int32
		n := startNode(t, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { handled.Add(1); return nil })
		})
		// With slices of no length, each request reads one batch.
		c := client{t, newHandler(Inspect(n), Config{Authorize: allowAll, Enable: optInActions()}, 0)}
		viewer, ctx := client{t, newHandler(Inspect(n), Config{}, time.Minute)}, t.Context() // Its searches take one request.
		c.want(200, `POST kinds/job/pause {"persistent":true}`)
		viewer.want(200, "GET paused", `"kind":"job","since":"`)
		for i := range 300 {
			must(t, n.Send(ctx, cluster.Key("secret-key"), job{"secret"}, cluster.Header("Tenant", fmt.Sprint("secret-", i%3))))
		}
		must(t, n.Send(ctx, cluster.Any(), job{}, cluster.ID("secret-id"), cluster.After(time.Hour)))
		time.Sleep(time.Second) // The count below includes only the messages that are older than itself.
		c.await("GET kinds/job", `"key":"secret-key"`, `"waiting":300`)

		const filter = "?kind=job&header=Tenant=secret-1"
		if all, requests := followSlices(c, "GET queued"+filter+"&limit=30", ""); len(all.Messages) != 100 || requests < 4 {
			t.Errorf("listed %d messages in %d requests, want 100 in at least 4", len(all.Messages), requests)
		}
		for _, path := range []string{"queued", "queued?state=delayed", "kinds/job"} {
			if body := viewer.want(200, "GET "+path, `"kind":"job"`); strings.Contains(body, "secret") {
				t.Errorf("%s: a viewer without Bodies sees %s", path, body)
			}
		}
		for _, parameter := range []string{"key=k", "lane=l", "id=1", "header=a=b"} {
			viewer.want(403, "GET queued?"+parameter)
			viewer.want(403, "GET queued/count?"+parameter)
		}

		counted := filter + "&before=" + url.QueryEscape(fetch[queuedResponse](c, "GET queued/count"+filter).Before)
		must(t, n.Send(ctx, cluster.Key("secret-key"), job{}, cluster.Header("Tenant", "secret-1")))
		if all, _ := followSlices(c, "GET queued/count"+counted, ""); all.Count != 100 {
			t.Errorf("counted %d messages, want 100", all.Count)
		}
		if all, requests := followSlices(c, "POST queued/purge"+counted, " {}"); all.Done != 100 || requests < 2 {
			t.Errorf("purged %d messages in %d requests, want 100 in several", all.Done, requests)
		}
		newer, _ := followSlices(c, "GET queued"+filter, "")
		delayed, _ := followSlices(c, "GET queued?id=secret-id", "")
		if len(newer.Messages) != 1 || len(delayed.Messages) != 1 {
			t.Fatalf("found %+v and %+v, want one message each", newer, delayed)
		}
		ref := fmt.Sprintf(` {"ref":%q}`, newer.Messages[0].Ref)
		c.want(409, "POST queued/run"+ref)
		c.want(200, "POST queued/drop"+ref)
		c.want(404, "POST queued/drop"+ref)
		c.want(200, fmt.Sprintf(`POST queued/run {"ref":%q}`, delayed.Messages[0].Ref))

		c.want(200, `POST kinds/job/resume {"persistent":true}`)
		c.want(200, "GET paused", `"kinds":[]`)
		natstest.Eventually(t, "the remaining messages are handled", func() bool { return handled.Load() == 201 })
	})
}

// In real time, a stall of the machine would restart the dispatcher, which then does not know the key's last error.
func TestKindShowsLanesAndFailingKeys(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := clustertest.New(t).Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[export]) error { return nil },
				cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Rate: 1, Per: time.Hour} }))
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error {
				return cluster.RetryAfter(time.Hour, errors.New("secret error"))
			})
		})
		for range 3 {
			must(t, n.Send(t.Context(), cluster.Lane("secret-lane"), export{}), n.Send(t.Context(), cluster.Key("secret-key"), job{}))
		}
		c, viewer := operatorOf(t, n), client{t, Handler(n, Config{})}
		c.await("GET kinds/export", `"lane":"secret-lane","waiting":2`, `"held_by":"lane-rate"`, `"per_ms":3600000`, `"drain_ms":7200000`)
		c.await("GET kinds/job", `"key":"secret-key"`, `"attempts":1`, "secret error")
		seen := viewer.want(200, "GET kinds/export", "lane-rate") + viewer.want(200, "GET kinds/job", `"attempts":1`) +
			viewer.want(200, "GET state") + viewer.want(200, "GET doctor")
		if strings.Contains(seen, "secret") {
			t.Errorf("a viewer without Bodies sees %s", seen)
		}
	})
}

func TestDeadLettersAreSearched(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return cluster.Permanent(errors.New("no")) })
		})
		for i, to := range []cluster.Target{cluster.Key("secret-1"), cluster.Key("secret-2"), cluster.Lane("secret-3"), cluster.Any()} {
			must(t, n.Send(t.Context(), to, job{}, cluster.Header("Tenant", fmt.Sprint(i%2))))
		}
		c, viewer := operatorOf(t, n), client{t, Handler(n, Config{})}
		c.await("GET dead", `"count":4`)
		for search, count := range map[string]int{"key=secret-1": 1, "lane=secret-3": 1, "header=tenant": 4, "header=Tenant=1": 2} {
			c.want(200, "GET dead?"+search, fmt.Sprintf(`"count":%d`, count))
			if got := fetch[struct{ Letters []Letter }](c, "GET dead?group=kind:job&"+search).Letters; len(got) != count {
				t.Errorf("%s: found %d dead letters, want %d", search, len(got), count)
			}
			viewer.want(403, "GET dead?"+search)
		}
		if body := viewer.want(200, "GET dead?group=kind:job"); strings.Contains(body, "secret") {
			t.Errorf("a viewer without Bodies sees %s", body)
		}
		c.want(200, `POST dead/drop?header=Tenant=1 {"group":"kind:job","limit":1}`, `{"done":1,"left":1}`)
		c.want(200, `POST dead/drop?header=Tenant=1 {"group":"kind:job","limit":1}`, `{"done":1,"left":0}`)
		c.want(200, "GET dead?group=kind:job", `"key":"secret-1"`, `"lane":"secret-3"`)
	})
}

func TestGroupsAreSkippedAndRewound(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var handled atomic.Int32
		n := startNode(t, func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error { handled.Add(1); return nil })
		})
		c := operatorOf(t, n)
		c.want(200, `POST kinds/billing.on.order.paid/pause {"persistent":true}`)
		must(t, n.Publish(t.Context(), paid{1}), n.Publish(t.Context(), paid{2}))
		c.await("GET groups", `"group":"billing"`, `"lag":2`, `"oldest":"`, `"expires":"`)
		c.want(200, `POST groups/skip {"group":"billing","to":"1990-01-01T00:00:00Z"}`, `"unchanged":true`)
		c.want(200, `POST groups/rewind {"group":"billing","to":"2100-01-01T00:00:00Z"}`, `"unchanged":true`)
		c.want(200, `POST groups/skip {"group":"billing","subscriptions":["billing.on.order.paid"],"to":"end"}`, "{}")
		c.await("GET groups", `"lag":0`)
		if handled.Load() != 0 {
			t.Errorf("a paused group handled %d events", handled.Load())
		}
		c.want(200, `POST kinds/billing.on.order.paid/resume {"persistent":true}`)
		c.want(200, `POST groups/rewind {"group":"billing","to":"2000-01-01T00:00:00Z"}`)
		natstest.Eventually(t, "the skipped events are handled", func() bool { return handled.Load() >= 2 })
	})
}

func TestScheduleIsTriggered(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		ran := make(chan struct{}, 1)
		n := startNode(t, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { ran <- struct{}{}; return nil })
		})
		must(t, n.Schedule(t.Context(), "yearly", "@every 8760h", job{}))
		c := operatorOf(t, n)
		if s := fetch[Owners](c, "GET owners").Schedules; len(s) != 1 || !s[0].Last.IsZero() || time.Until(s[0].Next) < time.Hour {
			t.Errorf("the schedules are %+v", s)
		}
		c.want(200, `POST schedules/trigger {"name":"yearly"}`)
		natstest.Eventually(t, "the schedule has run", func() bool { return len(ran) == 1 })
		c.await("GET owners", `"last":"`)
		if s := fetch[Owners](c, "GET owners").Schedules[0]; !s.Finished.IsZero() {
			t.Errorf("Finished = %v, want none, because only the kind is known to have succeeded", s.Finished)
		}
		c.want(200, "GET owners/key/-?key=..", `"key":".."`)
	})
}

func TestStreamLimitsAreChanged(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return nil })
		})
		c := operatorOf(t, n)
		c.want(200, `POST streams/dead {"max_age_ms":7200000}`, `"max_age_ms":7200000`)
		c.want(200, "GET dead", `"kept_ms":7200000`)
		client{t, Handler(n, Config{})}.want(200, "GET streams", `"name":"work"`, `"max_age_ms":7200000`, `"max_age_ms":-1`)

		must(t, n.PauseKind(t.Context(), "job"))
		for range 3 {
			must(t, n.Send(t.Context(), cluster.Any(), job{strings.Repeat("x", 500_000)}))
		}
		c.want(409, `POST streams/work {"max_bytes":1048576}`, "would_discard", ": work holds 1.5 MiB and needs a limit of at least 1.6 MiB")
		c.want(409, `POST streams/work {"max_bytes":989560464998400}`, "no_storage", "900 TiB for work")
		const forced = `POST streams/work {"max_bytes":1048576,"force":true}`
		client{t, Handler(n, Config{Authorize: allowAll, Enable: []Action{Configure}})}.want(403, forced, "discard")
		c.want(200, forced, `"max_bytes":1048576`)
	})
}

func TestServerThatIsDownIsNoReasonToDeleteMessages(t *testing.T) {
	err := new(Inspector).explainError(fmt.Errorf("cluster: update stream: %w", provision.ServerError{Reason: errors.New("it is down")}))
	if p, _ := errors.AsType[*Problem](err); *p != (Problem{409, "server_unfit", "The request failed: it is down."}) {
		t.Errorf("got %+v, want status 409 and the code server_unfit", *p)
	}
}

func TestDelayedEventCanOnlyBeDropped(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) { cluster.Handle(n, work) })
		must(t, n.Publish(t.Context(), paid{1}, cluster.After(time.Hour)), n.Send(t.Context(), cluster.Any(), job{}, cluster.After(time.Hour)))
		got := map[string]bool{}
		for _, m := range fetch[struct{ Messages []queuedMessage }](operatorOf(t, n), "GET queued").Messages {
			got[m.Kind] = m.DropOnly
		}
		if want := map[string]bool{"order.paid": true, "job": false}; !maps.Equal(got, want) {
			t.Errorf("drop_only is %v, want %v", got, want)
		}
	})
}

func TestAFailingEventIsRunAndMadeADeadLetter(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := startNode(t, func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error {
				return cluster.RetryAfter(time.Hour, errors.New("the database is down"))
			})
		})
		c := operatorOf(t, n)
		must(t, n.Publish(t.Context(), paid{17}))
		c.await("GET queued?group=billing&state=retrying", `"group":"billing"`, `"event":"order.paid"`, `"failures":1`, `Order\":17`)
		ref := fmt.Sprintf(`{"ref":%q}`, fetch[queuedResponse](c, "GET queued?kind=billing.on.order.paid").Messages[0].Ref)
		c.want(200, "POST queued/run "+ref)
		c.await("GET queued?group=billing&state=retrying", `"failures":2`)
		c.want(200, "POST queued/dead-letter "+ref)
		c.want(404, "POST queued/dead-letter "+ref)
		c.await("GET dead", `"kind":"billing.on.order.paid"`, "an operator")
	})
}
