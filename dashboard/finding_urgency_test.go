package dashboard

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// wantLevel checks a finding as one call of the catga command reports it.
func (s *scene) wantLevel(code, level string) {
	s.t.Helper()
	state, err := Inspect(s.sender).State(s.t.Context())
	s.must(err)
	state.Complete(0)
	if !slices.ContainsFunc(state.Findings, func(f Finding) bool { return f.Code == code && f.Level == level }) {
		s.t.Fatalf("%s is not %s at %s: %+v", code, level, state.Time.Format(time.TimeOnly), state.Findings)
	}
}

func TestOldBacklogIsSevereUnlessItShrinks(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct {
		to       cluster.Target
		run      time.Duration
		perRound int
		want     string
	}{
		"batch of long runs": {cluster.Any(), 4 * time.Minute, 0, "warn"},
		"batch with a key":   {cluster.Key("a"), time.Minute, 0, "warn"},
		"batch of events":    {cluster.Subscribers(), time.Minute, 0, "warn"},
		"overload in bursts": {cluster.Any(), 10 * time.Second, 8, "bad"},
		"overloaded key":     {cluster.Key("a"), 10 * time.Second, 8, "bad"},
		"hung handler":       {cluster.Any(), time.Hour, 0, "bad"},
	} {
		t.Run(name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				handle := func(ctx context.Context, _ *cluster.Msg[job]) error {
					natsio.Sleep(ctx, c.run)
					return nil
				}
				s.Node("shop-1", func(n *cluster.Node) {
					if strings.Contains(name, "events") {
						cluster.Subscribe(n, "billing", handle, cluster.Concurrency(1))
					} else {
						cluster.Handle(n, handle, cluster.Concurrency(1), cluster.TimeLimit(2*c.run))
					}
				})
				s.send(50, c.to)
				for start := time.Now(); time.Since(start) < 6*time.Minute; s.send(c.perRound, c.to) {
					if s.wait(47 * time.Second); time.Since(start) < urgentAge {
						s.wantLevel(codeKindBehind, "warn")
					} else {
						s.wantLevel(codeKindBehind, c.want)
					}
				}
			})
		})
	}
}

// The first long run begins when only a part of the batch is stored.
func TestArrivalOfABatchIsNoGrowth(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		n := s.Node("shop-1", func(n *cluster.Node) {
			cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) error {
				natsio.Sleep(ctx, 4*time.Minute)
				return nil
			}, cluster.Concurrency(1), cluster.TimeLimit(time.Hour))
		})
		s.must(n.Pause(job{}.Kind()))
		s.wait(time.Second)
		s.send(5, cluster.Any())
		s.must(n.Resume(job{}.Kind()))
		s.wait(5 * time.Second)
		s.send(45, cluster.Any())

		s.wait(urgentAge)
		s.wantLevel(codeKindBehind, "warn")
	})
}

func TestTrendIgnoresOnlyTheArrival(t *testing.T) {
	// The times are in seconds since the oldest waiting message was sent.
	type sample struct{ at, size, waited int }

	for name, c := range map[string]struct {
		samples []sample
		now     int
		want    bool
	}{
		"batch":                       {[]sample{{0, 1, 0}, {240, 48, 240}}, 330, true},
		"batch late in a run":         {[]sample{{0, 1, 0}, {240, 48, 240}}, 450, true},
		"batch that arrives slowly":   {[]sample{{0, 1, 0}, {30, 20, 30}, {240, 47, 240}}, 330, true},
		"batch after another one":     {[]sample{{-300, 1, 200}, {0, 0, 1}, {240, 48, 240}}, 330, true},
		"overload of long runs":       {[]sample{{0, 1, 0}, {240, 48, 240}, {480, 96, 480}}, 490, false},
		"steady overload":             {[]sample{{20, 48, 310}, {260, 49, 320}}, 330, false},
		"stuck key beside quick ones": {[]sample{{0, 1, 0}, {120, 20, 0}, {300, 50, 0}}, 330, false},
		"hung handler":                {[]sample{{0, 1, 0}}, 330, false},
	} {
		now := time.Duration(c.now) * time.Second
		history := make([]cluster.Point, cluster.HistorySteps)
		for _, s := range c.samples {
			age := now - time.Duration(s.at)*time.Second
			step := len(history) - 1 - int(age/cluster.HistoryStep)
			history[step] = cluster.Point{Done: 1, Waiting: uint64(s.size), Waited: time.Duration(s.waited) * time.Second}
		}

		if got := isShrinking(omitArrival(history, now)); got != c.want {
			t.Errorf("%s: isShrinking() = %v, want %v", name, got, c.want)
		}
	}
}

func TestOldMailIsSevereUnlessItShrinks(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		for _, id := range []string{"draining", "overloaded"} {
			s.Node(id, func(n *cluster.Node) {
				cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) error {
					natsio.Sleep(ctx, 50*time.Second)
					return nil
				}, cluster.Concurrency(1))
			})
			s.send(20, cluster.To(id))
		}
		metrics := Metrics(s.sender)
		for _, level := range []string{"warn", "warn", "warn", "warn", "warn", "bad"} {
			s.send(3, cluster.To("overloaded"))
			s.wait(time.Minute)
			page := httptest.NewRecorder()
			metrics.ServeHTTP(page, httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, "/", nil))
			s.wantText(page.Body.String(), `level="warn",role="symptom",subject="draining"`,
				`level="`+level+`",role="symptom",subject="overloaded"`)
		}
	})
}

func TestDeploymentKeepsADrainingBatchAWarning(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		old := s.handle("shop-1", cluster.Concurrency(1))
		s.send(600, cluster.Any())
		s.wait(urgentAge)
		s.must(old.Leave(s.t.Context()))
		s.handle("shop-1", cluster.Concurrency(1))
		for range 6 {
			s.wait(30 * time.Second)
			s.wantLevel(codeKindBehind, "warn")
		}
	})
}

func TestTicksWithoutAHandlerAreAWarningThatNamesTheirSchedule(t *testing.T) {
	natstest.Heavy(t)
	for _, to := range []cluster.Target{cluster.Any(), cluster.Key("a")} {
		runScene(t, func(s *scene) {
			ctx, old := s.t.Context(), s.handle("shop-1")
			s.wait(10 * time.Second) // A node that starts together with another one is not its successor.
			s.Node("shop-2", func(n *cluster.Node) {
				cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
			})
			s.Kill(old.ID())
			s.must(s.sender.Schedule(ctx, secret, "@every 5s", job{}, cluster.SendTo(to), cluster.RunOnStart()))
			s.must(s.sender.TriggerSchedule(ctx, secret))
			s.wait(restartGrace + 10*time.Second)
			check, _, _ := s.diagnose(codeKindStuck)
			s.wantText(check.Fix, "\ncatga schedules rm "+secret+"\n", "catga queue purge --kind job")
			s.wantLevel(codeKindStuck, "warn")
			s.wantLevel(codeNodeLost, "warn")

			s.must(s.sender.Unschedule(ctx, secret))
			s.wantLevel(codeKindStuck, "warn")
			s.send(1, cluster.Any())
			s.wantLevel(codeKindStuck, "bad")
		})
	}
}

func TestTicksOfACrashedWorkerAreSevere(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.handle("billing-1")
		s.Node("web-1", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[receipt]) error { return nil })
		})
		s.must(s.sender.Schedule(s.t.Context(), "invoices", "@every 5s", job{}))
		s.Kill("billing-1")
		s.wait(restartGrace + 10*time.Second)
		s.wantLevel(codeKindStuck, "bad")
		s.wantLevel(codeNodeLost, "bad")
	})
}

func TestOldBacklogOfACrashLoopIsSevere(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		startWorker := func() {
			s.Node("shop-1", func(n *cluster.Node) {
				cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) error {
					<-ctx.Done()
					return ctx.Err()
				}, cluster.Concurrency(1))
			})
		}
		startWorker()
		s.send(50, cluster.Any())
		for range 6 {
			s.Kill("shop-1")
			startWorker()
			s.wait(time.Minute)
		}
		s.wantLevel(codeKindBehind, "bad")
	})
}

// Neither kind of restart leaves three losses in the member list.
func TestOldBacklogOfARestartLoopIsSevere(t *testing.T) {
	natstest.Heavy(t)
	for _, id := range []string{"", "shop-1"} {
		runScene(t, func(s *scene) {
			metrics := Metrics(s.sender)
			for restarts := range 10 {
				worker := s.Node(id, func(n *cluster.Node) {
					cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error {
						<-n.Leaving()
						return cluster.ErrLeaving
					}, cluster.Concurrency(1))
				})
				if restarts == 0 {
					s.send(50, cluster.Any())
				}
				for range 3 {
					s.wait(15 * time.Second)
					page := httptest.NewRecorder()
					metrics.ServeHTTP(page, httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, "/", nil))
					if restarts >= 8 {
						s.wantText(page.Body.String(), `level="bad",role="symptom",subject="job"`)
					}
				}
				if id == "" {
					s.Kill(worker.ID())
				} else {
					s.must(worker.Leave(s.t.Context()))
				}
			}
		})
	}
}
