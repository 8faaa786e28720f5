package dashboard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/natstest"
)

type (
	quote   struct{}
	receipt struct{}
)

func (quote) Kind() string   { return "quote" }
func (quote) Returns(int)    {}
func (receipt) Kind() string { return "receipt" }

// repeat calls do every half second for the given time, which includes that of the calls.
func (s *scene) repeat(d time.Duration, do func()) {
	for end := time.Now().Add(d); time.Now().Before(end); s.wait(500 * time.Millisecond) {
		do()
	}
}

func TestCallersThatTimeOutAreASymptom(t *testing.T) {
	runScene(t, func(s *scene) {
		s.Node("shop-1", func(n *cluster.Node) {
			cluster.HandleCall(n, func(context.Context, *cluster.Msg[quote]) (int, error) {
				s.wait(2 * time.Second)
				return 1, nil
			})
		})
		call := func() {
			ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
			defer cancel()
			_, _ = cluster.Call(ctx, s.sender, cluster.Any(), quote{})
		}
		s.repeat(15*time.Second, call)
		s.wantCodes()
		s.repeat(15*time.Second, call)
		_, f, _ := s.diagnose(codeCallersFailing)
		s.wantText(f.Title+f.Detail+scrape(s.sender), "Calls of quote fail", "on gateway-1", "deadline exceeded",
			`catga_findings{code="callers_failing",level="bad",role="symptom",subject="quote"} 1`)
		nodes, direct := overview.AskDirectly(s.t.Context(), s.sender.Conn(), s.sender.Cluster())
		if len(nodes) != 2 || len(direct.FailingCallers) != 1 {
			s.t.Errorf("without JetStream, %q report %+v", nodes, direct)
		}
	})
}

func TestFullStreamIsTheCauseOfRefusedSends(t *testing.T) {
	runScene(t, func(s *scene) {
		s.must(s.handle("shop-1").Pause("job"))
		_, err := s.sender.Streams().Update(s.t.Context(), "work", cluster.StreamLimits{MaxBytes: 1 << 20})
		s.must(err)
		s.repeat(40*time.Second, func() { _ = s.sender.Send(s.t.Context(), cluster.Any(), job{strings.Repeat("x", 100<<10)}) })
		_, full, state := s.diagnose(codeStreamFull)
		if entries := listEntries(state); !strings.Contains(entries, "callers_failing<stream_full") || full.Role != roleCause {
			s.t.Errorf("got %s, with a full stream as a %s", entries, full.Role)
		}
	})
}

func TestHungRunOfAScheduleIsASymptom(t *testing.T) {
	runScene(t, func(s *scene) {
		runs, release := 0, make(chan struct{})
		defer close(release)
		s.Node("shop-1", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error {
				if runs++; runs == 2 {
					<-release
				}
				return nil
			}, cluster.TimeLimit(5*time.Second))
		})
		s.must(s.sender.Schedule(s.t.Context(), "reconcile", "@every 2s", job{}, cluster.SkipIfBusy()))
		s.wait(40 * time.Second)
		_, f, state := s.diagnose(codeHandlerOverdue)
		owners, err := Inspect(s.sender).Owners(s.t.Context())
		s.must(err)
		schedule := owners.Schedules[0]
		if f.Node != "shop-1" || state.Kinds["job"].RunningMS < 30e3 || schedule.Last.Sub(schedule.Finished) < 30*time.Second {
			s.t.Errorf("got %+v, %+v and %+v", f, state.Kinds["job"], schedule)
		}
	})
}

func TestBadCredentialOnOneNodeIsOneEntry(t *testing.T) {
	runScene(t, func(s *scene) {
		for _, id := range []string{"shop-1", "shop-2", "shop-3"} {
			var err error
			if id == "shop-2" {
				err = errors.New("password authentication failed")
			}
			s.Node(id, func(n *cluster.Node) {
				cluster.HandleCall(n, func(context.Context, *cluster.Msg[quote]) (int, error) { return 0, err })
				cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return err })
			})
		}
		s.repeat(45*time.Second, func() {
			for range 3 {
				_, _ = cluster.Call(s.t.Context(), s.sender, cluster.Any(), quote{})
				s.must(s.sender.Send(s.t.Context(), cluster.Any(), receipt{}))
			}
		})
		_, odd, state := s.diagnose(codeNodeDiffers)
		for _, f := range state.Findings {
			if odd.Node != "shop-2" || f.Title != odd.Title && f.EffectOf != odd.Title {
				s.t.Fatalf("got %s about %s", listEntries(state), odd.Node)
			}
		}
	})
}

func TestSpreadThatLosesItsKeysInADeploymentHasStopped(t *testing.T) {
	runScene(t, func(s *scene) {
		start := func(keys ...string) *cluster.Node {
			return s.Node("shop-1", func(n *cluster.Node) {
				s.must(cluster.Spread(n, "poll", func(ctx context.Context, _ string, _ cluster.Term) error {
					<-ctx.Done()
					return nil
				}).Set(keys))
			})
		}
		first := start("a", "b", "c")
		s.wait(15 * time.Second)
		s.must(first.Leave(s.t.Context()))
		start()
		s.wait(20 * time.Second)
		s.wantCodes()
		s.wait(20 * time.Second)
		_, f, _ := s.diagnose(codeSpreadStopped)
		s.wantText(f.Detail+scrape(s.sender), "It had 3 keys", `code="spread_stopped",level="warn",role="symptom",subject="poll"`)
	})
}

func TestScheduleHasStoppedOnlyIfItWasNotRemoved(t *testing.T) {
	runScene(t, func(s *scene) {
		worker := s.handle("shop-1")
		for _, name := range []string{"removed", "kept"} {
			s.must(s.sender.Schedule(s.t.Context(), name, "@every 5s", job{}))
		}
		s.wait(12 * time.Second)
		s.must(s.sender.Unschedule(s.t.Context(), "removed"))
		s.must(worker.Leave(s.t.Context())) // No other node forwards ticks.
		s.wait(55 * time.Second)
		s.wantCodes(codeScheduleStopped)
		_, f, _ := s.diagnose(codeScheduleStopped)
		s.wantText(f.Title, "kept")
	})
}

func TestDeploymentsAreQuietUntilANodeStaysAway(t *testing.T) {
	for name, nameOf := range map[string]func(deployment, n int) string{
		"stable names": func(_, n int) string { return fmt.Sprint("shop-", n) },
		"new names":    func(deployment, n int) string { return fmt.Sprint("host", deployment, "x", n, "a") },
	} {
		t.Run(name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				nodes := []*cluster.Node{s.handle(nameOf(0, 0)), s.handle(nameOf(0, 1))}
				for deployment := 1; deployment <= 2; deployment++ {
					s.wait(20 * time.Second)
					for n := range nodes {
						s.must(nodes[n].Leave(s.t.Context()))
						s.wait(25 * time.Second)
						s.wantCodes()
						nodes[n] = s.handle(nameOf(deployment, n))
					}
				}
				s.wait(10 * time.Second)
				s.must(nodes[1].Leave(s.t.Context()))
				s.wait(restartGrace + time.Second)
				s.wantCodes(codeNodeAbsent)
			})
		})
	}
}

// Bursts of up to 8 s of work alternate with silences of up to two minutes. One attempt in a hundred fails.
func TestAnHourOfBurstsRaisesNoAlarm(t *testing.T) {
	natstest.Slow(t)
	runScene(t, func(s *scene) {
		var attempts atomic.Int64
		try := func() error {
			n := attempts.Add(1)
			if s.wait(time.Duration(1+n%7*n%11) * 100 * time.Millisecond); n%100 == 0 {
				return errors.New("deadlock detected")
			}
			return nil
		}
		for _, id := range []string{"shop-1", "shop-2", "shop-3"} {
			s.Node(id, func(n *cluster.Node) {
				cluster.HandleCall(n, func(context.Context, *cluster.Msg[quote]) (int, error) { return 0, try() })
				cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return try() }, cluster.Concurrency(4))
			})
		}
		s.must(s.sender.Schedule(s.t.Context(), "report", "@every 30s", receipt{}, cluster.SkipIfBusy()))
		random, inspector := rand.New(rand.NewPCG(1, 2)), Inspect(s.sender) // The bursts must be repeatable.
		for end := time.Now().Add(time.Hour); time.Now().Before(end); {
			var callers sync.WaitGroup
			for i := range random.IntN(150) {
				s.must(s.sender.Send(s.t.Context(), []cluster.Target{cluster.Any(), cluster.Key(fmt.Sprint(i / 4))}[i%2], receipt{}))
				if i%5 == 0 {
					callers.Go(func() { _, _ = cluster.Call(s.t.Context(), s.sender, cluster.Any(), quote{}) })
				}
			}
			for range 2 + random.IntN(23) {
				s.wait(5 * time.Second)
				state, err := inspector.State(s.t.Context())
				s.must(err)
				if state.Complete(0); len(state.Findings) > 0 {
					s.t.Fatalf("%v before the end: %+v", time.Until(end), state.Findings)
				}
			}
			callers.Wait()
		}
		if n := attempts.Load(); n < 3000 {
			s.t.Errorf("there were only %d attempts", n)
		}
	})
}

func TestFindingWithoutAStartHasNoAge(t *testing.T) {
	s := &State{Time: time.Now(), evidence: &evidence{}, Nodes: map[string]Node{"a": {State: "online"}}}
	s.evidence.outlook.backups.Every, s.evidence.outlook.backups.Missing = time.Hour, "no such directory"
	s.Complete(0)
	if len(s.Findings) != 1 || !s.Findings[0].Since.Equal(s.Time) || !s.Findings[0].Lasts {
		t.Errorf("got %+v", s.Findings)
	}
}
