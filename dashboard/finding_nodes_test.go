package dashboard

import (
	"context"
	"errors"
	"math"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestCrashLoopIsAFindingWhileTheNodeIsUp(t *testing.T) {
	natstest.Heavy(t)
	for name, downtime := range map[string]time.Duration{"declared dead": 5 * time.Second, "restarted first": 0} {
		t.Run(name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				worker := s.handle("mail-1")
				crash := func() {
					s.wait(3 * time.Second)
					s.Kill("mail-1")
					s.wait(downtime)
					worker = s.handle("mail-1")
				}
				for range 3 {
					s.wantCodes()
					crash()
				}
				check, _, _ := s.diagnose("node_crashing")
				s.wantText(check.Name+check.Found, "mail-1 keeps crashing", "at least 3 times")
				s.wantText(scrape(s.sender), `catga_member_crashes{node="mail-1"} 3`)
				s.wait(16 * time.Minute)
				s.wantCodes()

				for range 7 {
					crash()
				}
				s.Kill("mail-1")
				s.wait(5 * time.Second)
				s.wantText(listEntries(s.status()), "node_crashing node_lost<node_crashing")
				s.must(s.handle("mail-1").Leave(s.t.Context()))
				worker = s.handle("mail-1")
				s.wantCodes()
				if worker.Self().Previous != nil {
					s.t.Error("a graceful restart has kept the losses")
				}
			})
		})
	}
}

// Nobody is left to declare the last node dead. The members in a restored backup look the same.
func TestSilentLastNodeIsNotUp(t *testing.T) {
	runScene(t, func(s *scene) {
		other := s.Node("other", nil)
		nc, err := cluster.Dial(s.t.Context(), "", nats.InProcessServer(other.Conn().Opts.InProcessServer))
		s.must(errors.Join(err, other.Leave(s.t.Context())))
		defer nc.Close()
		observer, err := cluster.New(nc, cluster.Config{Cluster: s.sender.Cluster()})
		s.must(err)
		defer func() { _ = observer.Close() }()
		s.must(observer.Observe(s.t.Context()))
		s.Kill("gateway-1")
		s.sender = observer
		state := s.status()
		if got := listEntries(state); got != "no_nodes node_silent<no_nodes" || state.Totals.Online != 0 {
			s.t.Errorf("got %q with %+v", got, state.Totals)
		}
	})
}

func TestBacklogOfASilentLastNodeIsNotBlamedOnItsSlots(t *testing.T) {
	runScene(t, func(s *scene) {
		worker := s.handle("mail-1")
		nc, err := cluster.Dial(s.t.Context(), "", nats.InProcessServer(s.sender.Conn().Opts.InProcessServer))
		s.must(errors.Join(err, s.sender.Leave(s.t.Context())))
		defer nc.Close()
		s.sender, err = cluster.New(nc, cluster.Config{Cluster: worker.Cluster()})
		s.must(err)
		defer func() { _ = s.sender.Close() }()
		s.must(s.sender.Observe(s.t.Context()))
		s.Kill("mail-1")
		s.send(100, cluster.Any())

		var state *State
		inspector := Inspect(s.sender)
		for range 2 {
			s.wait(15 * time.Second)
			state, err = inspector.State(s.t.Context())
			s.must(err)
		}
		state.Complete(0)
		s.wantText(listEntries(state), "no_nodes", "kind_behind")
		for _, f := range state.Findings {
			isBlamedOnSlots := f.Code == codeKindBehind && f.Cause != "no-handler"
			if isBlamedOnSlots || state.Time.Sub(f.Since) < 15*time.Second {
				s.t.Errorf("got %+v at %v, want an age of 15 s or more, and no cause but no-handler", f, state.Time)
			}
		}
	})
}

func TestDemoKeepsItsDeadNodes(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.Kill("mail-1")
		s.wait(recentPeriod + time.Minute)
		client{s.t, Handler(s.sender, Config{Demo: idleDemo{}})}.want(200, "GET state", `"mail-1":{"state":"offline"`)
	})
}

// idleDemo has an empty ledger, and supports no action.
type idleDemo struct{ Demo }

func (idleDemo) Ledger(context.Context) Ledger { return Ledger{} }

func TestUnreadyNodeIsAFindingAfterItsWarmUp(t *testing.T) {
	runScene(t, func(s *scene) {
		var isReady atomic.Bool
		s.Join(cluster.Config{Node: "web-1", Ready: func() error {
			if isReady.Load() {
				return nil
			}
			return errors.New("no database")
		}}, nil)
		s.wait(20 * time.Second)
		s.wantCodes()
		s.wait(15 * time.Second)
		s.diagnose("node_unready")
		isReady.Store(true)
		s.wait(20 * time.Second)
		s.wantCodes()
	})
}

func TestFailingLeaderIsAFinding(t *testing.T) {
	runScene(t, func(s *scene) {
		var isRepaired atomic.Bool
		for _, id := range []string{"billing-1", "billing-2"} {
			s.Node(id, func(n *cluster.Node) {
				cluster.Lead(n, "payouts", func(ctx context.Context, _ cluster.Term) error {
					if !isRepaired.Load() {
						return errors.New("the secret bank is down")
					}
					<-ctx.Done()
					return nil
				})
			})
		}
		s.wait(30 * time.Second)
		check, _, _ := s.diagnose("leader_failing")
		s.wantText(check.Name+check.Found+scrape(s.sender), "payouts", "bank is down", `catga_leader_failing{election="payouts"} 1`,
			`code="leader_failing",level="bad"`)
		isRepaired.Store(true)
		s.wait(100 * time.Second)
		s.wantCodes()
	})
}

func TestFailingCallsAreAFindingUnlessTheyAreAnswers(t *testing.T) {
	natstest.Heavy(t)
	for code, want := range map[int][]string{http.StatusNotFound: nil, http.StatusBadGateway: {"kind_failing", "callers_failing"}} {
		runScene(t, func(s *scene) {
			s.Node("prices-1", func(n *cluster.Node) {
				n.HandleRaw("price", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
					return cluster.Raw{}, &cluster.HandlerError{Code: code, Message: "no secret price"}
				})
			})
			for range 35 {
				_, _ = s.sender.CallRaw(s.t.Context(), cluster.Any(), cluster.Raw{Name: "price", Data: []byte("{}")})
				s.wait(time.Second)
			}
			s.wantCodes(want...)
			if want != nil {
				check, _, _ := s.diagnose("kind_failing")
				s.wantText(check.Found+check.Fix, "no secret price", "catga work price")
			}
			s.wait(35 * time.Second)
			s.wantCodes()
		})
	}
}

func TestUndecodableCallsAreAFindingAmongOthers(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.Node("prices-1", func(n *cluster.Node) {
			cluster.HandleCall(n, func(context.Context, *cluster.Msg[priceQuery]) (int, error) { return 1, nil })
		})
		for range 35 {
			for _, body := range []string{`{"SKU":7}`, `{"SKU":8}`, `{"SKU":"9"}`} {
				_, _ = s.sender.CallRaw(s.t.Context(), cluster.Any(), cluster.Raw{Name: "price", Data: []byte(body)})
			}
			s.wait(time.Second)
		}
		check, _, _ := s.diagnose("kind_failing")
		s.wantText(check.Found, "35 of 103 attempts", "cannot unmarshal")
	})
}

type priceQuery struct{ SKU int }

func (priceQuery) Kind() string { return "price" }
func (priceQuery) Returns(int)  {}

func TestFindingsThatOnlyNodesReportHaveAnAge(t *testing.T) {
	o := cluster.Overview{FailingServers: map[string]string{"s1": "no space left on device"}, MissingStreams: []string{"KV_stock"}}
	s := &State{Time: time.Now(), evidence: newEvidence(o, nil)}
	findings := append(serverFindings(s), outageFindings(s)...)
	if len(findings) != 2 || !findings[0].Since.Equal(s.Time) || !findings[1].Since.Equal(s.Time) {
		t.Errorf("got %+v", findings)
	}
}

func TestDeletedStreamIsAFindingAfterItWasRecreated(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.wait(10 * time.Second)
		js, err := jetstream.New(s.sender.Conn())
		s.must(err)
		s.must(js.DeleteStream(s.t.Context(), wire.Cluster(s.sender.Cluster()).Stream(wire.Work)))
		s.wait(40 * time.Second)
		check, _, _ := s.diagnose("stream_recreated")
		s.wantText(check.Title, "WORK was deleted or lost")
		s.wait(15 * time.Minute)
		s.wantCodes()
	})
}

func TestHistoryIsUnknownBeforeTheFirstHandlerStarted(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.wait(time.Minute)
		h, err := Inspect(s.sender).History(s.t.Context(), "")
		s.must(err)
		for _, series := range []Series{h.Kinds["job"].PerS, h.Kinds["job"].Waiting, h.Services["mail"]} {
			if last := len(series) - 1; !math.IsNaN(series[last-20]) || series[last-5] != 0 {
				s.t.Errorf("the last steps are %v", series[last-20:])
			}
		}
	})
}
