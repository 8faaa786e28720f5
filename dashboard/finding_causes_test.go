package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// In these tests, all customer data contains this word.
const secret = "secret"

// scene is a cluster in fake time with one node that sends and inspects.
type scene struct {
	*clustertest.Cluster
	t      *testing.T
	sender *cluster.Node
}

func runScene(t *testing.T, play func(*scene)) {
	t.Helper()
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		play(&scene{c, t, c.Node("gateway-1", nil)})
	})
}

// work takes a second for each message, except for the one that fails.
func work(ctx context.Context, m *cluster.Msg[job]) error {
	if m.Body.Text == "fail" {
		return errors.New("no such user: secret@example.com")
	}
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return nil
}

func (s *scene) handle(id string, opts ...cluster.HandleOption) *cluster.Node {
	return s.Node(id, func(n *cluster.Node) { cluster.Handle(n, work, opts...) })
}

func (s *scene) subscribe(opts ...cluster.HandleOption) *cluster.Node {
	return s.Node("billing-1", func(n *cluster.Node) { cluster.Subscribe(n, "billing", work, opts...) })
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) send(n int, to cluster.Target, opts ...cluster.SendOption) {
	s.t.Helper()
	for range n {
		s.must(s.sender.Send(s.t.Context(), to, job{}, opts...))
	}
}

func (s *scene) wait(d time.Duration) {
	time.Sleep(d) // The time is fake.
}

// diagnose returns the check with a code as a new Inspector reports it, like one call of the catga command. It also
// verifies that customer data appears only on request.
func (s *scene) diagnose(code string) (Check, Finding, *State) {
	s.t.Helper()
	i := Inspect(s.sender)
	r, err := i.Doctor(s.t.Context())
	s.must(err)
	state, err := i.State(s.t.Context())
	s.must(err)
	state.Complete(0)
	wantAgreement(s.t, r, state)
	public, err := json.Marshal([]any{r, state, scrape(s.sender)})
	s.must(err)
	if strings.Contains(string(public), secret) {
		s.t.Errorf("customer data is visible by default: %s", public)
	}
	r.RevealCustomerData()
	state.RevealCustomerData()
	at := slices.IndexFunc(r.Checks, func(c Check) bool { return c.Code == code })
	if at < 0 {
		s.t.Fatalf("%s is not among %+v", code, r.Checks)
	}
	var finding Finding
	if at := slices.IndexFunc(state.Findings, func(f Finding) bool { return f.Code == code }); at >= 0 {
		finding = state.Findings[at]
	}
	return r.Checks[at], finding, state
}

func (s *scene) wantText(text string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func perLane(l cluster.LaneLimit) cluster.HandleOption {
	return cluster.PerLane(func(string) cluster.LaneLimit { return l })
}

func TestCausesOfBacklogs(t *testing.T) {
	natstest.Heavy(t)
	const age = 15 * time.Second
	for _, c := range []struct {
		name, code, cause string
		build             func(*scene)
		want              []string // in the explanation or the fix
	}{
		{"busy slots", "kind_behind", "slots", func(s *scene) {
			s.handle("mail-1", cluster.Concurrency(2))
			s.send(60, cluster.Any())
		}, []string{"All 2 handler slots on 1 node are busy", "add nodes or raise Concurrency"}},
		{"many keys", "kind_behind", "slots", func(s *scene) {
			s.handle("mail-1", cluster.Concurrency(2))
			for n := range 30 {
				s.send(2, cluster.Key(fmt.Sprint(secret, n)))
			}
		}, []string{"# Add a node"}},
		{"cluster limit", "kind_behind", "cluster-limit", func(s *scene) {
			s.handle("mail-1", cluster.ClusterLimit(2))
			s.send(60, cluster.Any())
		}, []string{"ClusterLimit of 2", "catga limits job"}},
		{"rate limit", "kind_behind", "kind-rate", func(s *scene) {
			s.handle("mail-1", cluster.RateLimit(6, time.Minute))
			s.send(20, cluster.Lane("secret-17"))
		}, []string{"RateLimit of 6 per minute", `Most of the backlog is in the lane "secret-17"`, `catga_queue_held{kind="job",limit="kind-rate"} 1`}},
		{"lane rate", "kind_behind", "lane-rate", func(s *scene) {
			s.handle("mail-1", perLane(cluster.LaneLimit{Rate: 1, Per: time.Hour}))
			s.send(3, cluster.Lane("secret-1"))
			s.send(20, cluster.Lane("secret-17"))
		}, []string{
			`1 per hour holds back the lane "secret-17" (19 waiting)`, "LaneLimit.Rate",
			`catga_lanes_active{kind="job"} 2`, `catga_lanes_largest_backlog{kind="job"} 19`,
		}},
		{"lane concurrency", "kind_behind", "lane-concurrency", func(s *scene) {
			s.handle("mail-1", perLane(cluster.LaneLimit{Concurrency: 1}))
			s.send(30, cluster.Lane("secret-17"))
		}, []string{`concurrency limit of 1 holds back the lane "secret-17"`}},
		{"invalid lane limit", "kind_behind", "per-lane", func(s *scene) {
			s.handle("mail-1", perLane(cluster.LaneLimit{Rate: -1}))
			s.send(3, cluster.Lane("secret-17"))
		}, []string{`invalid limit for the lane "secret-17"`, "the log of mail-1"}},
		{"hot key", "kind_behind", "hot-key", func(s *scene) {
			s.handle("mail-1", cluster.Concurrency(1)) // All slots are busy, but more would not help.
			s.send(40, cluster.Key("secret's key"))
		}, []string{`the key "secret's key"`, "finer keys", `catga queue --key 'secret'\''s key'`, "catga_queue_largest_key{"}},
		{"hung key", "kind_behind", "hot-key", func(s *scene) {
			s.Node("mail-1", func(n *cluster.Node) {
				cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) error {
					natsio.Sleep(ctx, time.Minute)
					return nil
				})
			})
			s.send(3, cluster.Key("secret-17"))
		}, []string{"A handler on mail-1 has been running for 1", "If it hangs"}},
		{"failing key", "kind_behind", "failing-key", func(s *scene) {
			s.handle("mail-1")
			s.must(s.sender.Send(s.t.Context(), cluster.Key("secret-17"), job{"fail"}, cluster.ID("secret-id")))
			s.send(5, cluster.Key("secret-17"))
		}, []string{`(ID "secret-id") of the key "secret-17"`, "in 15 s and blocks 5 messages", "secret@example.com", "catga queue drop"}},
		{"failing key of another kind", "kind_behind", "failing-key", func(s *scene) {
			s.Node("mail-1", func(n *cluster.Node) {
				cluster.Handle(n, work)
				cluster.Handle(n, func(context.Context, *cluster.Msg[audit]) error { return errors.New("secret failure") })
			})
			s.must(s.sender.Send(s.t.Context(), cluster.Key("secret-17"), audit{}))
			s.send(5, cluster.Key("secret-17"))
		}, []string{"Its kind is audit", "secret failure"}},
		{"node pause", "kind_paused", "node-pause", func(s *scene) {
			s.must(s.handle("mail-1").Pause("job"))
		}, []string{"catga resume job\n", `catga_queue_paused_handlers{kind="job"} 1`}},
		{"persistent pause", "kind_paused", "persistent-pause", func(s *scene) {
			s.handle("mail-1")
			s.must(s.sender.PauseKind(s.t.Context(), "job"))
			s.send(5, cluster.Any())
		}, []string{"Backlog of 5", "catga resume job --persistent", `catga_queue_paused_seconds{kind="job"} 15`}},
		{"persistent pause of an unknown kind", "kind_paused", "persistent-pause", func(s *scene) {
			s.must(s.sender.PauseKind(s.t.Context(), "job"))
		}, []string{"catga resume job --persistent"}},
		{"no handler", "kind_stuck", "no-handler", func(s *scene) {
			n := s.handle("mail-1")
			s.must(n.Leave(s.t.Context()))
			s.wait(restartGrace)
			s.send(5, cluster.Any())
		}, []string{"Start a node that handles"}},
		{"group down", "group_down", "group-down", func(s *scene) {
			s.must(s.subscribe().Leave(s.t.Context()))
			s.wait(restartGrace)
			s.send(5, cluster.Subscribers())
		}, []string{"consumer group billing", `catga_group_lag{group="billing",kind="billing.on.job"} 5`}},
		{"paused event kind", "kind_paused", "persistent-pause", func(s *scene) {
			s.subscribe()
			s.must(s.sender.PauseKind(s.t.Context(), "job"))
			s.wait(100 * time.Millisecond)
			s.send(5, cluster.Subscribers())
		}, []string{"Backlog of 5", "catga resume job --persistent"}},
		{"rate limit of a group", "kind_behind", "kind-rate", func(s *scene) {
			s.subscribe(cluster.RateLimit(6, time.Minute))
			s.send(20, cluster.Subscribers(), cluster.OrderingKey("secret-17"))
		}, []string{"catga limits billing.on.job"}},
		{"hot key of a group", "kind_behind", "hot-key", func(s *scene) {
			s.subscribe()
			s.send(40, cluster.Subscribers(), cluster.OrderingKey("secret-17"))
		}, []string{`the key "secret-17"`}},
		{"failing key of a group", "kind_behind", "failing-key", func(s *scene) {
			s.subscribe()
			s.must(s.sender.Publish(s.t.Context(), job{"fail"}, cluster.OrderingKey("secret-17"), cluster.ID("secret-id")))
			s.send(5, cluster.Subscribers(), cluster.OrderingKey("secret-17"))
		}, []string{
			`(ID "secret-id") of the key "secret-17"`, "in 15 s and blocks 5 messages", "secret@example.com",
			"catga queue dead-letter", "catga queue --kind billing.on.job --state retrying",
		}},
		{"too many snoozed events", "kind_behind", "backoff", func(s *scene) {
			s.Node("billing-1", func(n *cluster.Node) {
				cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[job]) error { return cluster.Snooze(time.Hour) })
			})
			s.must(s.sender.SendBatch(s.t.Context(), cluster.Subscribers(), slices.Repeat([]cluster.Message{job{}}, 5200)))
		}, []string{"starts no new events", `catga_queue_held{kind="billing.on.job",limit="backoff"} 1`}},
		{"full stream", "kind_behind", "stream-full", func(s *scene) {
			_, err := s.sender.Streams().Update(s.t.Context(), "dead", cluster.StreamLimits{MaxBytes: 1 << 20})
			s.must(err)
			s.Node("mail-1", func(n *cluster.Node) {
				cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error {
					return cluster.Permanent(errors.New("no"))
				}, cluster.ClusterLimit(1))
			})
			_, err = s.sender.Streams().Update(s.t.Context(), "later", cluster.StreamLimits{MaxBytes: 1 << 20})
			s.must(err)
			for range 12 {
				s.must(s.sender.Send(s.t.Context(), cluster.Any(), job{strings.Repeat("x", 200<<10)}))
			}
		}, []string{"catga_test_DEAD", "catga streams set catga_test_DEAD --max-bytes 2097152"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				c.build(s)
				s.wait(age + 100*time.Millisecond)
				check, f, state := s.diagnose(c.code)
				advice := check.Found + "\n" + check.Fix + "\n"
				if check.Cause != c.cause || f.Cause != c.cause || f.Detail != check.Found {
					s.t.Errorf("the check is %+v and the finding %+v, want the cause %s", check, f, c.cause)
				}
				s.wantText(advice+scrape(s.sender), c.want...)
				lower := strings.ToLower(advice)
				if c.cause != "slots" && (strings.Contains(lower, "add ") || strings.Contains(lower, "more node")) {
					s.t.Error("the advice is to add nodes")
				}
				if lasted := state.Time.Sub(f.Since); lasted < age || lasted > age+2*time.Second {
					s.t.Errorf("the condition has lasted for %v, want %v", lasted, age)
				}
			})
		})
	}
}

type audit struct{}

func (audit) Kind() string { return "audit" }

func TestDoctorShowsCustomerDataOnlyWithBodies(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.send(30, cluster.Key("secret-17"))
		s.wait(11 * time.Second)
		allowAll := func(*http.Request, Action) error { return nil }
		for want, cfg := range map[bool]Config{false: {}, true: {Authorize: allowAll}} {
			w := httptest.NewRecorder()
			Handler(s.sender, cfg).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/doctor", nil))
			if body := w.Body.String(); strings.Contains(body, secret) != want || !strings.Contains(body, "hot-key") {
				s.t.Errorf("with Bodies = %v, the response is %s", want, body)
			}
		}
	})
}

// Four messages arrive per second. One is handled per second, or none.
func TestRatesAndHistoryOfBacklogs(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		kind    string
		to      cluster.Target
		handled float64
		start   func(*scene)
	}{
		"work queue":   {"job", cluster.Any(), 1, func(s *scene) { s.handle("mail-1", cluster.Concurrency(1)) }},
		"key":          {"job", cluster.Key("k"), 1, func(s *scene) { s.handle("mail-1") }},
		"lane":         {"job", cluster.Lane("l"), 1, func(s *scene) { s.handle("mail-1", perLane(cluster.LaneLimit{Concurrency: 1})) }},
		"subscription": {"billing.on.job", cluster.Subscribers(), 1, func(s *scene) { s.subscribe(cluster.Concurrency(1)) }},
		"paused":       {"job", cluster.Any(), 0, func(s *scene) { s.must(s.handle("mail-1").Pause("job")) }},
		"group down":   {"billing.on.job", cluster.Subscribers(), 0, func(s *scene) { s.must(s.subscribe().Leave(s.t.Context())) }},
	} {
		t.Run(name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				c.start(s)
				s.send(40, c.to)
				began := time.Now()
				for range 4 * 27 {
					s.wait(250 * time.Millisecond)
					s.send(1, c.to)
				}
				// The last send coincides with the end of a handler, when the reported backlog can be off by two.
				s.wait(125 * time.Millisecond)
				i := Inspect(s.sender)
				state, err := i.State(s.t.Context())
				s.must(err)
				near := func(what string, got, want, tolerance float64) {
					if math.IsNaN(got) || math.Abs(got-want) > tolerance {
						s.t.Errorf("%s is %v, want %v", what, got, want)
					}
				}
				near("the arrival rate", state.Kinds[c.kind].ArrivingPerS, 4, 0.5)
				h, err := i.History(s.t.Context(), "")
				s.must(err)
				k := h.Kinds[c.kind]
				for ago := range 3 {
					step := len(k.Waiting) - 1 - ago
					seconds := h.End.Sub(began).Seconds() - 5*float64(ago)
					near(fmt.Sprint("the backlog after ", seconds, " s"), k.Waiting[step], 40+seconds*(4-c.handled), 10)
					near(fmt.Sprint("the arrival rate after ", seconds, " s"), k.ArrivingPerS[step], 4, 0.7)
				}
			})
		})
	}
}

func TestMarkGaps(t *testing.T) {
	const step = cluster.HistoryStep
	points := []cluster.Point{
		{Done: 1},
		{},
		{},
		{Waiting: 4, Keyed: 4},
		{Waiting: 30, Keyed: 5, Waited: 2 * step},
		{},
		{Waiting: 10, Waited: 4 * step},
		{},
		{Waiting: 7, Keyed: 7, Waited: step},
		{Done: 1},
	}
	if got, want := fmt.Sprint(markGaps(points)), "[0 0 NaN NaN 30 NaN 10 0 7 0]"; got != want {
		t.Errorf("markGaps() = %s, want %s", got, want)
	}
}

// Ten messages and one with a key arrive per second. The handlers drain them in no time once they are resumed.
func TestHistoryKeepsThePeakOfAPause(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		worker := s.Node("mail-1", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return nil })
		})
		sendFor := func(seconds int) {
			for range seconds {
				s.send(10, cluster.Any())
				s.send(1, cluster.Key("k"))
				s.wait(time.Second)
			}
		}
		wantPeaks := func(when string, least, most float64) {
			h, err := Inspect(s.sender).History(s.t.Context(), "")
			s.must(err)
			k := h.Kinds["job"]
			waiting, arriving := slices.DeleteFunc(k.Waiting, math.IsNaN), slices.DeleteFunc(k.ArrivingPerS, math.IsNaN)
			if peak := slices.Max(waiting); peak < least || peak > most || slices.Max(arriving) > 22 { // A sample can be off by a step.
				s.t.Errorf("%s: got the backlogs %v and the arrivals %v, want a peak of %v to %v and about 11 per second",
					when, waiting, arriving, least, most)
			}
		}

		sendFor(10)
		s.must(worker.Pause("job"))
		sendFor(43)
		wantPeaks("during the pause", 400, 473)
		s.must(worker.Resume("job"))
		s.wait(100 * time.Millisecond) // Otherwise the next messages could join the peak.
		sendFor(15)
		wantPeaks("after the pause", 440, 473)
	})
}

// The oldest message of a backlog that never drains is younger than the backlog.
func TestFindBacklogStart(t *testing.T) {
	now := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	points := make([]cluster.Point, cluster.HistorySteps)
	points[10] = cluster.Point{Waiting: 5, Waited: time.Minute} // an earlier backlog
	for s := len(points) - 13; s < len(points); s++ {
		points[s] = cluster.Point{Waiting: 5, Waited: 20 * time.Second}
	}
	if got := now.Sub(findBacklogStart(points, now.Add(-20*time.Second), now)); got != 75*time.Second {
		t.Errorf("the backlog began %v ago, want 75 s", got)
	}
}
