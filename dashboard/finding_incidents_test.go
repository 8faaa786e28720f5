package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// sagaScene is a scene whose jobs have an undo, and do what their text says until the cause is repaired.
type sagaScene struct {
	*scene
	worker   *cluster.Node
	repaired atomic.Bool
	started  int
}

func runSagaScene(t *testing.T, play func(*sagaScene)) {
	runScene(t, func(s *scene) {
		sagas := &sagaScene{scene: s}
		sagas.worker = sagas.addWorker("worker-1")
		play(sagas)
	})
}

func (s *sagaScene) addWorker(id string) *cluster.Node {
	return s.Node(id, func(n *cluster.Node) { jobs.Handle(n, s.runSaga) })
}

func (s *sagaScene) callCarrier(context.Context) (bool, error) {
	if s.repaired.Load() {
		return true, nil
	}
	return false, errors.New("the secret carrier is down")
}

func (s *sagaScene) runSaga(ctx context.Context, m *cluster.Msg[job]) (bool, error) {
	switch m.Body.Text {
	case "ok":
		return true, nil
	case "fail":
		return false, cluster.Permanent(errors.New("a secret bug"))
	}
	jobs.Undo(ctx, "refund", func(ctx context.Context) error {
		switch _, err := s.callCarrier(ctx); {
		case m.Body.Text == "undo fails":
			return err
		case m.Body.Text == "undo gives up" && err != nil:
			return cluster.Permanent(err)
		}
		return nil
	})
	switch m.Body.Text {
	case "step gives up":
		return jobs.TryStep(ctx, "ship", cluster.RetryPolicy{Retries: 1}, s.callCarrier)
	case "step fails":
		return jobs.TryStep(ctx, "ship", cluster.RetryPolicy{}, s.callCarrier)
	case "wait":
		return jobs.AwaitSignal[bool](ctx, "paid", 3*time.Second)
	}
	return false, &cluster.HandlerError{Code: http.StatusPaymentRequired, Message: "the secret card was declined"}
}

// start starts a job for each text, one per second.
func (s *sagaScene) start(texts ...string) {
	for _, text := range texts {
		s.started++
		s.must(jobs.Start(s.t.Context(), s.sender, fmt.Sprint(secret, "-", s.started), cluster.Any(), job{Text: text}))
		s.wait(time.Second)
	}
}

func TestEachOutcomeIsCountedOnce(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		s.wantText(scrape(s.worker), `catga_jobs_ended_total{kind="job",outcome="failed"} 0`)
		s.start("wait")
		s.must(jobs.Cancel(s.t.Context(), s.sender, "secret-1"))
		s.start("ok", "fail", "decline", "wait", "step gives up", "undo gives up")
		s.must(jobs.Start(s.t.Context(), s.sender, "later", cluster.Any(), job{}, cluster.After(time.Hour)))
		s.must(jobs.Cancel(s.t.Context(), s.worker, "later"))
		s.must(jobs.Delete(s.t.Context(), s.worker, "later"))
		s.must(s.worker.Pause("job"))
		var backlog []jobs.BatchItem
		for i := range 300 { // The outcomes of a backlog are stored in the background.
			backlog = append(backlog, jobs.BatchItem{ID: fmt.Sprint("batch-", i), To: cluster.Any(), Message: job{Text: "ok"}})
		}
		s.must(jobs.StartBatch(s.t.Context(), s.sender, backlog))
		s.must(s.worker.Resume("job"))
		s.wait(10 * time.Second)
		want := []cluster.JobStats{{
			Kind: "job", Done: 301, Failed: 2, Rejected: 1, TimedOut: 1, Undone: 1, Canceled: 2, FailedSteps: 2, FailedUndos: 1,
		}}
		if got := slices.Concat(s.worker.JobStats(), s.sender.JobStats()); !slices.Equal(got, want) {
			s.t.Errorf("got %+v, want %+v", got, want)
		}
		s.wantText(scrape(s.worker), `outcome="timed_out"} 1`, `catga_jobs_step_failures_total{kind="job",type="step"} 2`)
	})
}

func TestStatusSeesFailingJobs(t *testing.T) {
	natstest.Heavy(t)
	for text, want := range map[string][]string{
		"step gives up": {"12 undone and 0 done", "carrier is down"},
		"wait":          {"12 timed out and 0 done", "timed out waiting"},
		"decline":       {"12 rejected and 0 done", "card was declined"},
	} {
		t.Run(text, func(t *testing.T) {
			runSagaScene(t, func(s *sagaScene) {
				s.addWorker("worker-2")
				s.start(slices.Repeat([]string{text}, 12)...)
				s.wait(4 * time.Second)
				check, f, state := s.diagnose("jobs_failing")
				s.wantText(check.Found, want...)
				s.wantText(check.Fix, "catga jobs show secret-12")
				s.wantText(f.JobID+" "+state.Kinds["job"].Status, "secret-12 failing")
				s.wantText(scrape(s.sender), `catga_jobs_incident_seconds{kind="job",problem="jobs_failing"} 1`)
				s.wantCodes("jobs_failing")

				h, err := Inspect(s.sender).History(s.t.Context(), "")
				s.must(err)
				now, past := state.Kinds["job"].Jobs, h.Kinds["job"].Jobs
				if now.FailedPerS+now.RejectedPerS == 0 || slices.Max(past.FailedPerS)+slices.Max(past.RejectedPerS) < 0.8 {
					s.t.Errorf("one job has failed per second, but the rates are %+v after %+v", now, past)
				}
				s.start("ok", "ok", "decline", "ok", "ok", "ok")
				s.wantCodes()
			})
		})
	}
}

func TestStatusSeesOneStuckJob(t *testing.T) {
	natstest.Heavy(t)
	for text, codes := range map[string][]string{
		"step fails":    {"step_failing"},
		"undo fails":    {"undo_failing"},
		"undo gives up": {"undo_failing", "dead_new"},
	} {
		t.Run(text, func(t *testing.T) {
			runSagaScene(t, func(s *sagaScene) {
				began := time.Now()
				s.start(text)
				s.wait(22 * time.Second)
				check, f, _ := s.diagnose(codes[0])
				s.wantText(check.Found+check.Fix, `"secret-1"`, "carrier is down", "catga jobs retry")
				s.wantSince(f, began)
				s.wantCodes(codes...)

				// The node that has seen the failures does not see the repair.
				s.addWorker("worker-2")
				s.must(s.worker.Pause("job"))
				s.wait(time.Second)
				s.repaired.Store(true)
				s.must(jobs.Retry(s.t.Context(), s.sender, "secret-1"))
				s.wait(2 * time.Second)
				s.must(s.worker.Resume("job"))
				s.wantCodes()
			})
		})
	}
}

func TestFailingUndoIsFoundAfterARestart(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		s.start("undo fails")
		s.wait(40 * time.Second)
		s.must(s.worker.Leave(s.t.Context()))
		s.addWorker("worker-1")
		check, _, _ := s.diagnose("undo_failing")
		s.wantText(check.Found+check.Fix, "undo refund: the secret carrier is down", "catga jobs skip-undo")
		s.wantCodes("undo_failing")
	})
}

func TestKeyBehindAFailingUndoIsNotToBeDropped(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		for i, text := range []string{"undo fails", "ok"} {
			s.must(jobs.Start(s.t.Context(), s.sender, fmt.Sprint("secret-", i), cluster.Key("secret-key"), job{Text: text}))
		}
		s.wait(30 * time.Second)
		check, _, _ := s.diagnose("kind_behind")
		s.wantText(check.Found+check.Fix, "skip the undo to unblock the key", "catga jobs skip-undo")
		if strings.Contains(check.Found+check.Fix, "drop") {
			t.Errorf("the advice is a drop, which the job refuses: %s\n%s", check.Found, check.Fix)
		}
	})
}

func TestStatusSeesAQuietKindFail(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		s.start("ok")
		for range 3 {
			s.wantCodes()
			s.start("step gives up")
			s.wait(20 * time.Second)
		}
		check, _, _ := s.diagnose("jobs_failing")
		s.wantText(check.Found, "3 undone and 0 done", `"secret-4"`, "carrier is down")
		s.start("ok")
		s.wait(5 * time.Second)
		s.wantCodes()
	})
}

func TestStatusSeesAMissedSignal(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		s.start("wait")
		s.must(jobs.Signal(s.t.Context(), s.sender, "secret-1", "paid", true))
		s.start("wait")
		s.must(jobs.Signal(s.t.Context(), s.sender, "secret-2", "secret-piad", true))
		s.wantCodes()
		s.wait(5 * time.Second)
		check, _, _ := s.diagnose("signals_missed")
		s.wantText(check.Found, "1 job ended", `The job "secret-2" has missed "secret-piad"`, "timed out")
		s.wantText(scrape(s.worker), `catga_jobs_missed_signals_total{kind="job"} 1`)

		for denied, want := range map[Action]bool{Read: false, Bodies: false, Drop: true} {
			cfg := Config{Authorize: func(_ *http.Request, a Action) error {
				if a == denied {
					return errors.New("denied")
				}
				return nil
			}}
			w := httptest.NewRecorder()
			Handler(s.sender, cfg).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/findings", nil))
			if strings.Contains(w.Body.String(), secret) != want {
				s.t.Errorf("without %s, the response is %s", denied, w.Body)
			}
		}
	})
}

func TestStatusSeesALoneFailingEventEarly(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.subscribe()
		s.must(s.sender.Publish(s.t.Context(), job{Text: "fail"}, cluster.OrderingKey("order-17")))
		s.wait(21 * time.Second)
		s.wantCodes("message_failing")
	})
}

func TestFailedUndoOutlastsADeployment(t *testing.T) {
	natstest.Heavy(t)
	runSagaScene(t, func(s *sagaScene) {
		s.start("undo gives up", "ok", "undo gives up", "decline")
		s.must(s.worker.Leave(s.t.Context()))
		s.addWorker("worker-1")
		s.wait(20 * time.Minute)
		s.wantCodes("undo_failing")
		check, _, _ := s.diagnose("undo_failing")
		s.wantText(check.Found+check.Fix, `"secret-1"`, "1 more job", "\ncatga jobs retry secret-1", "\ncatga jobs skip-undo secret-1")
		s.wantText(scrape(s.sender), `catga_jobs_incident_seconds{kind="job",problem="undo_failing"} 12`)

		s.repaired.Store(true)
		s.must(errors.Join(jobs.Retry(s.t.Context(), s.sender, "secret-1"), jobs.Retry(s.t.Context(), s.sender, "secret-3")))
		s.wait(time.Second)
		s.wantCodes()
	})
}

func TestStatusSeesAMisnamedSignalBeforeTheTimeout(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.Node("worker-1", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) (bool, error) {
				if _, err := jobs.AwaitSignal[bool](ctx, "secret-paid", time.Hour); err != nil {
					return false, err
				}
				return jobs.AwaitSignal[bool](ctx, "shipped", time.Hour)
			})
		})
		signal := func(from, to int, names ...string) {
			for i := from; i < to; i++ {
				s.must(jobs.Start(s.t.Context(), s.sender, fmt.Sprint("secret-", i), cluster.Any(), job{}))
				for _, name := range names {
					s.must(jobs.Signal(s.t.Context(), s.sender, fmt.Sprint("secret-", i), name, true))
				}
				s.wait(time.Second)
			}
			s.wait(25 * time.Second)
		}
		signal(0, 1, "secret-paid", "shipped")
		signal(1, 5, "shipped") // It is only early.
		s.wantCodes()
		signal(5, 9, "secret-piad")
		check, _, _ := s.diagnose("signals_unread")
		s.wantText(check.Found, `4 jobs wait for "secret-paid" and hold the signal "secret-piad"`, `"secret-5"`)
		signal(5, 9, "secret-paid", "shipped")
		s.wantText(listEntries(s.status()), "signals_missed")
	})
}

func TestStatusSeesASignalOfTheWrongType(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.Node("worker-1", handleApprovals)
		s.must(jobs.Start(s.t.Context(), s.sender, secret, cluster.Any(), export{"secret-ok"}))
		s.must(jobs.Signal(s.t.Context(), s.sender, secret, "secret-ok", "yes"))
		s.wait(25 * time.Second)
		check, _, _ := s.diagnose("signals_unread")
		s.wantText(check.Found, `"secret-ok" has the wrong type in 1 waiting job`, "bool")
		s.must(jobs.Signal(s.t.Context(), s.sender, secret, "secret-ok", true))
		s.wait(2 * time.Second)
		s.wantCodes()
	})
}

func TestStatusSeesJobsWithAPlainHandler(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		s.handle("mail-1", cluster.Concurrency(1))
		s.must(jobs.Start(s.t.Context(), s.sender, "later", cluster.Any(), job{}, cluster.After(time.Hour)))
		s.wait(time.Minute)
		s.wantCodes()
		s.must(jobs.Start(s.t.Context(), s.sender, secret, cluster.Any(), job{}))
		s.wait(35 * time.Second)
		check, _, _ := s.diagnose("jobs_unhandled")
		s.wantText(check.Found, "no outcome is stored for 1 job", `"secret"`)
	})
}
