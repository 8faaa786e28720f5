package dashboard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// These tests approach the findings from the other side: they break a cluster, on every delivery path, and expect a new
// Inspector to say so within a minute. They also expect silence from a cluster that works.

// deliveryPath is a way in which a message reaches its handler.
type deliveryPath struct {
	name, kind string
	register   func(*cluster.Node, handlerFunc, ...cluster.HandleOption)
	send       func(s *scene, id, text string, opts ...cluster.SendOption)
}

type handlerFunc = func(context.Context, *cluster.Msg[job]) error

func listPaths() []deliveryPath {
	handle := func(n *cluster.Node, h handlerFunc, opts ...cluster.HandleOption) { cluster.Handle(n, h, opts...) }
	handleLanes := func(n *cluster.Node, h handlerFunc, opts ...cluster.HandleOption) {
		cluster.Handle(n, h, append(opts, perLane(cluster.LaneLimit{Concurrency: 100}))...)
	}
	subscribe := func(n *cluster.Node, h handlerFunc, opts ...cluster.HandleOption) {
		cluster.Subscribe(n, "billing", h, opts...)
	}
	handleJobs := func(n *cluster.Node, h handlerFunc, opts ...cluster.HandleOption) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[job]) (bool, error) { return true, h(ctx, m) }, opts...)
	}
	sendTo := func(target func(id string) cluster.Target) func(*scene, string, string, ...cluster.SendOption) {
		return func(s *scene, id, text string, opts ...cluster.SendOption) {
			s.must(s.sender.Send(s.t.Context(), target(id), job{Text: text}, append(opts, cluster.Unique(id))...))
		}
	}
	return []deliveryPath{
		{"work queue", "job", handle, sendTo(func(string) cluster.Target { return cluster.Any() })},
		{"key", "job", handle, sendTo(func(id string) cluster.Target { return cluster.Key(id) })},
		{"lane", "job", handleLanes, sendTo(func(string) cluster.Target { return cluster.Lane(secret) })},
		{"mailbox", "job", handle, sendTo(func(string) cluster.Target { return cluster.To("worker-1") })},
		{"broadcast", "job", handle, sendTo(func(string) cluster.Target { return cluster.All() })},
		{"event", "billing.on.job", subscribe, func(s *scene, id, text string, opts ...cluster.SendOption) {
			s.must(s.sender.Publish(s.t.Context(), job{Text: text}, append(opts, cluster.Unique(id))...))
		}},
		{"job", "job", handleJobs, func(s *scene, id, text string, opts ...cluster.SendOption) {
			s.must(jobs.Start(s.t.Context(), s.sender, id, cluster.Any(), job{Text: text}, opts...))
		}},
	}
}

// pathScene is a scene with the node worker-1, which handles the messages of one path with act.
type pathScene struct {
	*scene
	deliveryPath
	worker *cluster.Node
	sent   int
}

// act does what the text of a message says.
func act(ctx context.Context, m *cluster.Msg[job]) error {
	failure := errors.New("no such user: " + secret)
	switch text := m.Body.Text; {
	case text == "fail", text == "fail twice" && m.Attempt <= 2:
		return failure
	case text == "fail for an hour" && m.Attempt == 1:
		return cluster.RetryAfter(time.Hour, failure)
	case text == "snooze":
		return cluster.Snooze(time.Hour)
	case text == "permanent":
		return cluster.Permanent(failure)
	case text == "panic":
		panic(failure)
	case text == "hang":
		<-ctx.Done()
		return failure
	}
	return nil
}

func forEachPath(t *testing.T, except []string, play func(*pathScene)) {
	for _, p := range listPaths() {
		if slices.Contains(except, p.name) {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				ps := &pathScene{scene: s, deliveryPath: p}
				ps.startWorker()
				play(ps)
			})
		})
	}
}

func (s *pathScene) startWorker() {
	s.worker = s.Node("worker-1", func(n *cluster.Node) {
		s.register(n, act, cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever}), cluster.TimeLimit(8*time.Second))
	})
}

func (s *pathScene) submit(n int, text string, opts ...cluster.SendOption) {
	for range n {
		s.sent++
		s.deliveryPath.send(s.scene, fmt.Sprint(secret, "-", s.sent), text, opts...)
	}
}

// status returns what one call of catga status sees.
func (s *scene) status() *State {
	s.t.Helper()
	state, err := Inspect(s.sender).State(s.t.Context())
	s.must(err)
	state.RevealCustomerData()
	state.Complete(0)
	return state
}

func (s *scene) wantCodes(want ...string) {
	s.t.Helper()
	var codes []string
	findings := s.status().Findings
	for _, f := range findings {
		codes = append(codes, f.Code)
	}
	if !slices.Equal(codes, want) {
		s.t.Fatalf("want the findings %q, got %+v", want, findings)
	}
}

func (s *scene) wantSince(f Finding, want time.Time) {
	s.t.Helper()
	if f.Since.Sub(want).Abs() > 2*time.Second {
		s.t.Errorf("%s is reported since %v, want %v", f.Code, f.Since, want)
	}
}

func TestStatusSeesAFailingKind(t *testing.T) {
	natstest.Heavy(t)
	forEachPath(t, nil, func(s *pathScene) {
		began := time.Now()
		s.submit(3, "fail")
		s.submit(2, "panic")
		s.wait(35 * time.Second)
		check, f, state := s.diagnose("kind_failing")
		s.wantText(check.Found+check.Fix, "attempts have failed", "5 messages waiting", "no such user: secret",
			"catga queue --kind "+s.kind+" --state retrying")
		s.wantSince(f, began)
		if (f.JobID != "") != (s.name == "job") {
			s.t.Errorf("the finding names the job %q", f.JobID)
		}
		s.wantText(state.Kinds[s.kind].Status, "failing")
		s.wantText(scrape(s.sender), `catga_queue_failing_seconds{kind="`+s.kind+`",scope="kind"} 3`)
		s.wantCodes("kind_failing")

		_, err := s.sender.Queued().DropAll(s.t.Context(), cluster.QueuedFilter{Kind: s.kind})
		s.must(err)
		s.wait(31 * time.Second)
		s.wantCodes()
	})
}

func TestStatusSeesOneFailingMessage(t *testing.T) {
	natstest.Heavy(t)
	for text, firstFailure := range map[string]time.Duration{"fail": 0, "hang": 8 * time.Second} {
		t.Run(text, func(t *testing.T) {
			forEachPath(t, nil, func(s *pathScene) {
				began := time.Now().Add(firstFailure)
				s.submit(1, text)
				for range 11 { // The other messages succeed.
					s.submit(3, "ok")
					s.wait(5 * time.Second)
				}
				// The fifth hanging attempt ends right now, and a message on its way to LATER is counted nowhere.
				s.wait(500 * time.Millisecond)
				for range 4 { // The finding must not depend on whether an attempt is running.
					check, f, _ := s.diagnose("message_failing")
					s.wantText(check.Found+check.Fix, `"secret-1"`, "no such user: secret", "--kind "+s.kind+" --id secret-1")
					s.wantSince(f, began)
					s.wantCodes("message_failing")
					s.wait(5700 * time.Millisecond)
				}
				s.wantText(scrape(s.sender), `catga_queue_failing_seconds{kind="`+s.kind+`",scope="message"} `)
			})
		})
	}
}

func TestStatusSeesDueMessagesWithoutAWorker(t *testing.T) {
	natstest.Heavy(t)
	forEachPath(t, []string{"mailbox"}, func(s *pathScene) {
		s.submit(3, "ok", cluster.After(20*time.Second))
		due := time.Now().Add(20 * time.Second)
		s.must(s.worker.Leave(s.t.Context()))
		s.wait(30 * time.Second)
		s.wantCodes()
		s.wait(restartGrace - 20*time.Second)
		_, f, state := s.diagnose("kind_stuck")
		s.wantSince(f, due)
		if state.Totals.Waiting != 3 {
			s.t.Errorf("%d messages are waiting, want 3", state.Totals.Waiting)
		}
		s.startWorker()
		s.wait(5 * time.Second)
		s.wantCodes()
	})
}

func TestStatusStaysQuietWhileEverythingWorks(t *testing.T) {
	natstest.Heavy(t)
	forEachPath(t, nil, func(s *pathScene) {
		s.submit(1, "fail for an hour")
		s.submit(1, "snooze")
		s.submit(1, "ok", cluster.After(time.Hour))
		for round := range 14 {
			s.submit(2, "ok")
			s.submit(1, "ok", cluster.After(5*time.Second))
			s.submit(3, "fail twice")
			if round == 7 { // a deployment
				s.must(s.worker.Leave(s.t.Context()))
				s.startWorker()
			}
			s.wait(5 * time.Second)
			s.wantCodes()
		}
	})
}

func TestRetryCountsAgreeWithQueued(t *testing.T) {
	natstest.Heavy(t)
	forEachPath(t, nil, func(s *pathScene) {
		filter := cluster.QueuedFilter{Kind: s.kind, State: cluster.QueuedRetrying}
		want := func(when string, n int) {
			s.t.Helper()
			s.wait(5 * time.Second)
			queued, err := s.sender.Queued().Count(s.t.Context(), filter)
			s.must(err)
			if k := s.status().Kinds[s.kind]; queued != n || k.Retrying != n || k.Waiting != 0 {
				s.t.Fatalf("%s, Queued has %d retries and the kind is %+v; want %d", when, queued, k, n)
			}
		}
		s.submit(3, "fail for an hour")
		want("at first", 3)
		for m, err := range s.sender.Queued().Find(s.t.Context(), filter) {
			s.must(err)
			s.must(s.sender.Queued().RunNow(s.t.Context(), m.Ref))
			break
		}
		want("after RunNow", 2)
		s.must(s.worker.Leave(s.t.Context()))
		s.startWorker()
		want("after a restart", 2)
		_, err := s.sender.Queued().DropAll(s.t.Context(), filter)
		s.must(err)
		want("after DropAll", 0)
	})
}

func TestHoldSpansLimitsThatTakeTurns(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1", perLane(cluster.LaneLimit{Concurrency: 1, Rate: 1, Per: 2 * time.Second}))
		began := time.Now()
		s.send(50, cluster.Lane(secret))
		s.wait(21500 * time.Millisecond) // The eleventh handler has finished, and the next token is not due yet.
		check, _, state := s.diagnose("kind_behind")
		s.wantText(check.Found, "39 waiting", "drains in 78 s")
		f := state.evidence.of("job").flow
		if since := f.Largest[0].HeldSince; since.Sub(began) > time.Second || !f.HeldSince.Equal(since) {
			s.t.Errorf("the lane is held since %v and the kind since %v, want %v", since, f.HeldSince, began)
		}
	})
}

func TestCrashComesBeforeItsEffects(t *testing.T) {
	runScene(t, func(s *scene) {
		s.must(s.handle("mail-1").Pause("job"))
		s.send(3, cluster.Any())
		s.wait(time.Minute)
		s.Kill("mail-1")
		crashed := time.Now()
		s.wait(20 * time.Second)
		s.wantText(listEntries(s.status()), "node_lost kind_stuck<node_lost")
		_, f, _ := s.diagnose("kind_stuck")
		s.wantSince(f, crashed)
		r, err := Inspect(s.sender).Doctor(s.t.Context())
		s.must(err)
		if !strings.Contains(r.Checks[0].Name, "mail-1 crashed") {
			s.t.Errorf("the doctor begins with %+v", r.Checks[0])
		}
	})
}

func TestStatusSeesWokenJobsWithoutAWorker(t *testing.T) {
	runScene(t, func(s *scene) {
		worker := s.Node("worker-1", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[job]) (bool, error) {
				return true, jobs.Sleep(ctx, "nap", 2*time.Minute)
			})
		})
		s.must(jobs.Start(s.t.Context(), s.sender, secret, cluster.Any(), job{}))
		due := time.Now().Add(2 * time.Minute)
		s.wait(10 * time.Second)
		s.must(worker.Leave(s.t.Context()))
		s.wantCodes()
		s.wantText(scrape(s.sender), `catga_jobs_suspended{kind="job"} 1`, `catga_jobs_suspended_oldest_seconds{kind="job"} 1`)
		s.wait(2 * time.Minute)
		check, f, _ := s.diagnose("kind_stuck")
		s.wantText(check.Found, "1 message has waited")
		s.wantSince(f, due)
	})
}

func TestDueMailCountsWithoutAWorker(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		s.send(2, cluster.To("mail-1"), cluster.After(20*time.Second))
		s.Kill("mail-1")
		s.wait(30 * time.Second)
		check, _, _ := s.diagnose("node_lost")
		s.wantText(check.Found, "Its mailbox holds 2 messages")
	})
}

func TestMailForANodeThatHasLeftIsAFinding(t *testing.T) {
	runScene(t, func(s *scene) {
		worker := s.handle("mail-1")
		s.must(worker.Pause("job"))
		sent := time.Now()
		s.send(2, cluster.To("mail-1"))
		s.must(worker.Leave(s.t.Context()))
		s.wait(restartGrace - 5*time.Second)
		s.wantCodes()
		s.wait(15 * time.Second)
		check, f, _ := s.diagnose("mailbox_behind")
		s.wantText(check.Found+check.Fix, "It holds 2 messages", "has shut down", "catga queue --node mail-1")
		s.wantSince(f, sent)
		s.wantText(scrape(s.sender), `catga_mailbox_waiting{node="mail-1"} 2`, `catga_mailbox_oldest_seconds{node="mail-1"} 70`)
	})
}

func TestOutageIsNotDatedBackToTheLastVisit(t *testing.T) {
	runScene(t, func(s *scene) {
		i := Inspect(s.sender)
		_, err := i.State(s.t.Context())
		s.must(err)
		s.wait(3 * time.Minute)
		s.Cut()
		began := time.Now()
		s.wait(20 * time.Second)
		state, err := i.State(s.t.Context())
		s.must(err)
		state.Complete(0)
		s.wantSince(state.Findings[0], began)
	})
}

// NATS has delivered these messages, so only their node knows that they have not started.
func TestMessagesThatWaitOnTheirNodeAreCounted(t *testing.T) {
	for code, to := range map[string]cluster.Target{"mailbox_behind": cluster.To("mail-1"), "kind_behind": cluster.All()} {
		runScene(t, func(s *scene) {
			s.handle("mail-1", cluster.Concurrency(1))
			sent := time.Now()
			s.send(40, to)
			s.wait(20500 * time.Millisecond)
			check, f, _ := s.diagnose(code)
			s.wantText(check.Found, " 19 messages; the oldest has waited for 2")
			s.wantSince(f, sent)
		})
	}
}

func TestBriefDisconnectIsNoOutage(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1")
		inspector := Inspect(s.sender)
		_, err := inspector.State(s.t.Context())
		s.must(err)
		s.wait(time.Second)
		s.SetLatency(20 * time.Millisecond)
		s.must(s.sender.Conn().ForceReconnect())
		state, err := inspector.State(s.t.Context())
		s.must(err)
		if !state.StaleSince.IsZero() || len(state.Findings) > 0 {
			s.t.Errorf("stale since %v, with the findings %+v", state.StaleSince, state.Findings)
		}
	})
}
