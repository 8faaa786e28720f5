package dashboard

import (
	"context"
	"encoding/json"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestGroupIsWarnedBeforeItLosesEventsBySize(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.must(s.subscribe().Leave(s.t.Context()))
		_, err := s.sender.Streams().Update(s.t.Context(), "events", cluster.StreamLimits{MaxBytes: 1 << 20})
		s.must(err)
		publish := func(n int) {
			for range n {
				s.must(s.sender.Publish(s.t.Context(), job{strings.Repeat("x", 100<<10)}))
			}
		}
		publish(6)
		s.wait(restartGrace)
		check, _, state := s.diagnose("group_at_risk")
		s.wantText(check.Found+check.Fix+scrape(s.sender), "lags by 6 events", "after about 0.3 MiB",
			"catga streams set events --max-bytes 3145728", `catga_group_retention_used_ratio{group="billing",kind="billing.on.job"} 0.6`)
		if got := codes(state); got != "group_down group_at_risk node_absent" {
			s.t.Errorf("before the loss, the findings are %s", got)
		}

		s.wait(time.Hour) // Until then, the group holds its events.
		publish(7)
		check, _, state = s.diagnose("group_lost")
		s.wantText(check.Found+scrape(s.sender), "up to 5 events", `catga_group_lost_events{group="billing",kind="billing.on.job"} 5`)
		// EVENTS is full by design.
		if got := codes(state); strings.Contains(got, "stream_f") {
			s.t.Errorf("after the loss, the findings are %s", got)
		}
	})
}

func TestGroupIsWarnedBeforeItLosesEventsByAge(t *testing.T) {
	runScene(t, func(s *scene) {
		s.must(s.subscribe().Leave(s.t.Context()))
		_, err := s.sender.Streams().Update(s.t.Context(), "events", cluster.StreamLimits{MaxAge: 2 * time.Minute})
		s.must(err)
		s.send(3, cluster.Subscribers())
		s.wait(70 * time.Second)
		check, f, state := s.diagnose("group_at_risk")
		s.wantText(check.Found+check.Fix, "58 % of the retention", "removed in 50 s", "catga streams set events --max-age 1h")
		if lasted := state.Time.Sub(f.Since).Round(time.Second); lasted != 10*time.Second {
			s.t.Errorf("the risk has lasted for %v, want 10 s", lasted)
		}
	})
}

func TestFullLaneAndBypassedLimits(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1", perLane(cluster.LaneLimit{Rate: 1, Per: time.Hour, MaxBacklog: 3}))
		s.send(4, cluster.Lane("secret-17"))
		s.wait(2 * time.Second)
		check, _, _ := s.diagnose("lane_full")
		s.wantText(check.Found+check.Fix+scrape(s.sender), `the lane "secret-17" (3 waiting)`, "--lane secret-17", `catga_lanes_full{kind="job"} 1`)

		s.handle("mail-2")
		check, _, _ = s.diagnose("limits_bypassed")
		s.wantText(check.Found+scrape(s.sender), "missing on mail-2,", `catga_queue_unlimited_handlers{kind="job"} 1`)
	})
}

func TestUnconfirmedPause(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.must(s.sender.PauseKind(s.t.Context(), "job"))
		s.Hang("mail-1")
		state, err := Inspect(s.sender).State(s.t.Context())
		s.must(err)
		state.Complete(0)
		s.wantText(codes(state), "pause_ignored")
	})
}

func TestSharedKindIsOnlyAHint(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("billing-1")
		s.handle("mail-1")
		for _, id := range []string{"audit-1", "audit-2"} {
			s.Node(id, func(n *cluster.Node) {
				cluster.Handle(n, func(context.Context, *cluster.Msg[audit]) error { return nil })
			})
		}
		check, _, state := s.diagnose("kind_shared")
		s.wantText(check.Found, "billing-1 and mail-1", "Subscribe")
		if check.Level != "ok" || check.Kind != "job" || len(state.Findings) > 0 {
			s.t.Errorf("the hint is %+v, and the findings are %+v", check, state.Findings)
		}
	})
}

func TestSharedGroupIsAHint(t *testing.T) {
	runScene(t, func(s *scene) {
		for _, id := range []string{"billing-1", "mail-1"} {
			s.Node(id, func(n *cluster.Node) {
				cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[audit]) error { return nil })
			})
		}
		check, _, _ := s.diagnose("group_shared")
		s.wantText(check.Found, "billing-1 and mail-1", "its own group")
	})
}

func TestStreamsOfJobsAreReportedBeforeTheyAreFull(t *testing.T) {
	for stream, size := range map[wire.Stream]int{wire.Jobs: 27, wire.Waits: 13} {
		t.Run(string(stream), func(t *testing.T) {
			runScene(t, func(s *scene) {
				names := wire.Cluster(s.sender.Cluster())
				subjects := names.StoredSubjects(stream)
				config, err := json.Marshal(map[string]any{
					"name": names.Stream(stream), "subjects": subjects, "storage": "memory", "max_bytes": 16 << 20,
					"discard": map[wire.Stream]string{wire.Jobs: "new", wire.Waits: "old"}[stream],
				})
				s.must(err)
				_, err = s.sender.Conn().Request("$JS.API.STREAM.CREATE."+names.Stream(stream), config, time.Second)
				s.must(err)
				for range size {
					_, err = s.sender.Conn().Request(strings.TrimSuffix(subjects[0], ">")+"x", make([]byte, 512<<10), time.Second)
					s.must(err)
				}
				check, _, _ := s.diagnose("stream_filling")
				s.wantText(check.Fix, "catga streams set "+names.Stream(stream)+" --max-bytes 33554432")
			})
		})
	}
}

func TestFullDispatcherIsNamed(t *testing.T) {
	runScene(t, func(s *scene) {
		limit := debug.SetMemoryLimit(64 << 10) // A node sizes its dispatchers when it joins.
		s.handle("mail-1")
		debug.SetMemoryLimit(limit)
		s.must(s.sender.PauseKind(s.t.Context(), "job"))
		for i := range 150 {
			s.send(1, cluster.Key(strconv.Itoa(i)))
		}
		s.wait(15 * time.Second)
		check, _, _ := s.diagnose("dispatcher_full")
		s.wantText(check.Found+check.Fix, "later messages", "GOMEMLIMIT", "catga work job")
	})
}
