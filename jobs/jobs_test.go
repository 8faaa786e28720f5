package jobs_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func start(t *testing.T, n *cluster.Node, id string, m cluster.Message, opts ...cluster.SendOption) {
	t.Helper()
	if err := jobs.Start(t.Context(), n, id, cluster.Any(), m, opts...); err != nil {
		t.Fatal(err)
	}
}

// is checks what Get says of a job, on one line.
func is(t *testing.T, n *cluster.Node, id, want string) {
	t.Helper()
	j, err := jobs.Get(t.Context(), n, id)
	if errors.Is(err, jobs.ErrNotFound) {
		j.State = "not found"
	} else if err != nil {
		t.Fatal(err)
	}
	got := strings.TrimSpace(fmt.Sprintf("%s %d %s%s", j.State, j.Attempt, string(j.Result), j.Error))
	if j.Code != 0 {
		got += fmt.Sprintf(" (%d)", j.Code)
	}
	if got != want {
		t.Errorf("%s: %q, want %q", id, got, want)
	}
}

// A job whose handler keeps failing has failed when its message is a dead letter. After a replay, it goes on after the
// steps that it has done.
func TestFailedJobGoesOnAfterAReplay(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		charged, mended := 0, false
		n := join("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[pay]) (int, error) {
				number, err := jobs.Step(ctx, "charge", func(context.Context) (int, error) { charged++; return charged, nil })
				if err != nil || mended {
					return number, err
				}
				if m.Attempt == 2 {
					panic("a mistake")
				}
				return 0, errors.New("no mail server")
			}, cluster.Retry(cluster.RetryPolicy{Retries: 2, Min: 10 * time.Second}))
		})
		start(t, n, "x", pay{})
		time.Sleep(5 * time.Second)
		is(t, n, "x", "waiting 1 no mail server")
		time.Sleep(10 * time.Second)
		is(t, n, "x", "waiting 2 the handler panicked")
		_, err := jobs.Result[int](t.Context(), n, "x")
		if failed, ok := errors.AsType[*cluster.HandlerError](err); !ok || failed.Code != 500 || failed.Message != "no mail server" || failed.Node != "n" {
			t.Error(err)
		}
		time.Sleep(time.Second)
		is(t, n, "x", "failed 3 no mail server (500)")
		mended = true
		for _, l := range deadLetters(t, n) {
			if err := n.DeadLetters().Replay(t.Context(), l.Seq); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Second)
		is(t, n, "x", "done 1 1")
	})
}

func deadLetters(t *testing.T, n *cluster.Node) (all []cluster.DeadLetter) {
	t.Helper()
	for l, err := range n.DeadLetters().List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, l)
	}
	return all
}

// An answer is no failure: the job does not run again, and there is no dead letter.
func TestAnswers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		var codes []int
		n := join("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[pay]) (receipt, error) {
				codes = append(codes, m.Body.Cents)
				switch m.Body.Cents {
				case 1: // the error of a call that the handler has made
					return receipt{}, &cluster.HandlerError{Node: "other", Kind: "bank", Code: 404, Message: "no account"}
				case 0:
					return receipt{}, cluster.Permanent(errors.New("never"))
				}
				return receipt{}, fmt.Errorf("order 17: %w", &cluster.HandlerError{Code: m.Body.Cents, Message: "no"})
			}, cluster.Retry(cluster.RetryPolicy{Retries: 1, Min: time.Second}))
		})
		for _, code := range []int{409, 503, 1, 0} {
			start(t, n, fmt.Sprint(code), pay{Cents: code})
			time.Sleep(5 * time.Second)
		}
		is(t, n, "409", "failed 1 order 17: no (409)")
		is(t, n, "503", "failed 2 order 17: no (503)")
		is(t, n, "1", "failed 2 handler of bank at node other: no account (code 404) (500)")
		is(t, n, "0", "failed 1 never (500)")
		if !slices.Equal(codes, []int{409, 503, 503, 1, 1, 0}) {
			t.Error("runs:", codes)
		}
		if letters := deadLetters(t, n); len(letters) != 3 {
			t.Errorf("%d dead letters", len(letters))
		}
	})
}

func TestSecondMessageDoesNotReviveAJob(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		var runs atomic.Int32
		n := c.Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int32, error) { return runs.Add(1), nil })
		})
		wantError(t, n.Pause("encode"), nil)
		start(t, n, "x", encode{})
		start(t, n, "x", encode{}, cluster.After(10*time.Second)) // A delayed message is not deduplicated.
		wantError(t, n.Resume("encode"), nil)
		time.Sleep(2 * time.Second) // The first message runs.
		wantError(t, jobs.Delete(t.Context(), n, "x"), nil)
		time.Sleep(15 * time.Second) // The second one arrives.
		is(t, n, "x", "not found 0")
		if runs.Load() != 1 {
			natstest.Violationf(t, "the job ran %d times", runs.Load())
		}
	})
}

// A job that waits for its worker is started again after more than two minutes, when NATS has forgotten the ID of its message. It
// runs once.
func TestJobIsStartedAgainWhileItWaits(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		runs := 0
		n := join("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) {
				runs++
				time.Sleep(10 * time.Second) // the work
				return runs, nil
			})
		})
		if err := n.Pause("encode"); err != nil {
			t.Fatal(err)
		}
		start(t, n, "x", encode{})
		time.Sleep(125 * time.Second)
		start(t, n, "x", encode{})
		is(t, n, "x", "waiting 0")
		if err := n.Resume("encode"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		is(t, n, "x", "running 1")
		time.Sleep(time.Minute)
		is(t, n, "x", "done 1 1")
		if runs != 1 {
			t.Errorf("%d runs", runs)
		}
		if letters := deadLetters(t, n); len(letters) != 0 {
			t.Errorf("%+v", letters)
		}
	})
}

// NATS can deliver a message again while its job runs, for instance after an outage. It waits until the job has ended,
// however long that takes, and is no dead letter then.
func TestMessageOfAJobThatRuns(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		runs, join := 0, clustertest.New(t).Node
		register := func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (int, error) {
				runs++
				time.Sleep(5 * time.Minute) // the work
				return runs, nil
			}, cluster.TimeLimit(-1), cluster.Retry(cluster.RetryPolicy{Retries: 2}))
		}
		n := join("a", register)
		join("b", register)
		start(t, n, "x", encode{})
		time.Sleep(125 * time.Second) // NATS forgets the ID
		if err := n.Send(t.Context(), cluster.Any(), encode{}, cluster.ID("x")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		is(t, n, "x", "running 1")
		time.Sleep(2 * time.Minute)
		is(t, n, "x", "done 1 1")
		if letters := deadLetters(t, n); runs != 1 || len(letters) > 0 {
			t.Errorf("%d runs, dead letters %+v", runs, letters)
		}
	})
}

// A process crashes in Start, after it has stored the record of docs/internals/wire.md and before it has sent the message. The
// process that starts the job again sends it.
func TestStartAfterACrash(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[encode]) (string, error) { return m.Body.URL, nil })
		})
		is(t, n, "x", "not found 0") // creates the bucket
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte("x")))[:32]
		if _, err := n.Conn().Request("$KV.catga-jobs_test."+hash, []byte(`{"id": "x", "kind": "encode", "state": "waiting"}`), time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		is(t, n, "x", "waiting 0")
		start(t, n, "x", encode{"cats.mov"})
		time.Sleep(5 * time.Second)
		is(t, n, "x", `done 1 "cats.mov"`)
	})
}

func TestCanceledJobNeverRuns(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		runs := 0
		n := join("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (int, error) {
				runs++
				return 0, errors.New("not yet")
			}, cluster.Retry(cluster.RetryPolicy{Min: 10 * time.Second}))
		})
		start(t, n, "later", encode{}, cluster.After(10*time.Second))
		start(t, n, "again", encode{})
		time.Sleep(time.Second)
		for range 2 {
			for _, id := range []string{"later", "again"} {
				if err := jobs.Cancel(t.Context(), n, id); err != nil {
					t.Error(err)
				}
			}
		}
		start(t, n, "later", encode{}) // it is canceled
		time.Sleep(time.Minute)
		is(t, n, "later", "canceled 0")
		is(t, n, "again", "canceled 1 not yet")
		if runs != 1 {
			t.Errorf("%d runs", runs)
		}
		if err := jobs.Cancel(t.Context(), n, "other"); !errors.Is(err, jobs.ErrNotFound) {
			t.Error(err)
		}
	})
}

// An ID often comes from a header of HTTP, which can be Latin-1.
func TestIDThatIsNoUTF8(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	n := clustertest.New(t).Node("n", func(n *cluster.Node) {
		jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) { return "", nil })
	})
	start(t, n, "caf\xe9", encode{}, cluster.After(time.Hour))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := jobs.Cancel(ctx, n, "caf\xe9"); err != nil {
		t.Error(err)
	}
	is(t, n, "caf\xe9", "canceled 0")
}

// Another node goes on with the jobs of one that ends. Until then they wait.
func TestJobMovesToAnotherNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		register := func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
				first, err := jobs.Step(ctx, "first", func(context.Context) (string, error) { return n.ID(), nil })
				if err == nil && n.ID() == "a" {
					<-ctx.Done()
					err = context.Cause(ctx)
				}
				return first + n.ID(), err
			}, cluster.TimeLimit(-1))
		}
		a, looker := join("a", register), join("looker", nil)
		start(t, looker, "x", encode{})
		time.Sleep(45 * time.Second)
		is(t, looker, "x", "running 1")
		a.Conn().Close() // a crash
		time.Sleep(5 * time.Second)
		is(t, looker, "x", "waiting 1 no node handles encode")
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := jobs.Result[string](soon, looker, "x")
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "the job is waiting (no node handles encode)") {
			t.Error(err)
		}
		join("b", register)
		if got, err := jobs.Result[string](t.Context(), looker, "x"); got != "ab" || err != nil {
			t.Error(got, err)
		}
	})
}

// A node stands still while it runs a job, and another one takes over. That one has stored a step before it fails. When
// the first node goes on, the step has one result, for both of them and for the next run.
func TestStepHasOneResultAfterANodeStoodStill(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		wake := make(chan bool)
		var got []string
		register := func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (string, error) {
				if n.ID() == "a" {
					<-wake
				}
				receipt, err := jobs.Step(ctx, "charge", func(context.Context) (string, error) { return "charged by " + n.ID(), nil })
				if err != nil {
					return "", err
				}
				got = append(got, receipt)
				if len(got) < 3 {
					return "", errors.New("no mail server")
				}
				return receipt, nil
			}, cluster.Retry(cluster.RetryPolicy{Min: 20 * time.Second}))
		}
		c.Node("a", register)
		looker := c.Node("looker", nil)
		start(t, looker, "x", encode{})
		time.Sleep(time.Second)
		is(t, looker, "x", "running 1")
		c.Node("b", register)
		c.Hang("a")
		time.Sleep(15 * time.Second)
		is(t, looker, "x", "waiting 1 no mail server")
		c.Heal("a")
		time.Sleep(time.Second)
		close(wake)
		time.Sleep(5 * time.Minute)
		j, err := jobs.Get(t.Context(), looker, "x")
		if err != nil || string(j.Result) != `"charged by b"` {
			t.Errorf("%+v, %v", j, err)
		}
		for _, receipt := range got {
			if receipt != "charged by b" {
				t.Errorf("the step has returned %q", got)
			}
		}
	})
}

// If the time of a caller is over while the job is read again, the error still says what it has waited for.
func TestResultTakesTooLong(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (string, error) {
				<-ctx.Done()
				return "", context.Cause(ctx)
			})
		})
		start(t, n, "x", encode{})
		time.Sleep(time.Second)
		for range 20 {
			soon, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			_, err := jobs.Result[string](soon, n, "x")
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || !strings.HasPrefix(err.Error(), "jobs: result: the job is running: ") {
				t.Fatal(err)
			}
		}
	})
}

// A job has one outcome, so it is for one node. Followers of a topic would never run it.
func TestJobIsForOneNode(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) { return "done", nil })
		})
		for _, to := range []cluster.Target{cluster.All(), cluster.Others(), cluster.Nodes("n"), cluster.Topic("videos")} {
			err := jobs.Start(t.Context(), n, "x", to, encode{})
			if !errors.Is(err, cluster.ErrNotDelivered) || !strings.Contains(err.Error(), "one node") {
				t.Errorf("%v: %v", to, err)
			}
		}
		is(t, n, "x", "not found 0")
		for i, to := range []cluster.Target{cluster.Any(), cluster.To("n"), cluster.Key("k")} {
			if err := jobs.Start(t.Context(), n, fmt.Sprint(i), to, encode{}); err != nil {
				t.Errorf("%v: %v", to, err)
			}
		}
	})
}

// enlarge gives a stream room for everything.
func enlarge(t *testing.T, n *cluster.Node, name string) {
	t.Helper()
	js, err := jetstream.New(n.Conn())
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	larger := stream.CachedInfo().Config
	larger.MaxBytes = 64 << 20
	if _, err := js.UpdateStream(t.Context(), larger); err != nil {
		t.Fatal(err)
	}
}

// When the bucket is full, new jobs are refused at once. Those that have run wait for room, and do not run again.
func TestFullBucket(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		runs := 0
		n := c.Join(cluster.Config{Node: "n", MaxBytes: 1 << 20}, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[encode]) (string, error) {
				runs++
				return strings.Repeat("x", 100<<10), nil
			}, cluster.Concurrency(1))
		})
		enlarge(t, n, "catga_test_WORK")                                               // or that could be full before
		id := func(i int) string { return fmt.Sprint(strings.Repeat("x", 10<<10), i) } // so that it is soon full
		started, refused := 0, error(nil)
		for begin := time.Now(); ; started++ {
			if refused = jobs.Start(t.Context(), n, id(started), cluster.Any(), encode{}); refused != nil {
				break
			}
			if took := time.Since(begin); took > time.Minute {
				t.Fatalf("%d jobs were started in %v", started, took)
			}
		}
		if !errors.Is(refused, cluster.ErrNotDelivered) || !errors.Is(refused, cluster.ErrFull) || !strings.Contains(refused.Error(), "KV_catga-jobs_test") {
			t.Error(refused)
		}
		enlarge(t, n, "KV_catga-jobs_test")
		for i := range started {
			if _, err := jobs.Result[string](t.Context(), n, id(i)); err != nil {
				t.Error(err)
			}
		}
		if runs != started || runs < 5 {
			t.Errorf("%d runs of %d jobs", runs, started)
		}
		is(t, n, id(started), "not found 0")
	})
}

// thumbnail is a message that no node handles.
type thumbnail struct{}

func (thumbnail) Kind() string { return "thumbnail" }

func TestMistakes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Node
		n := join("n", func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[encode]) (any, error) {
				jobs.Progress(ctx, func() {}) // no JSON: nothing happens
				if m.Body.URL == "" {
					return func() {}, nil
				}
				return jobs.Step(ctx, "large", func(context.Context) (string, error) { return strings.Repeat("x", 2<<20), nil })
			})
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[pay]) (int, error) {
				return jobs.Step(context.WithoutCancel(ctx), "x", func(context.Context) (int, error) { return 1, nil })
			})
		})
		start(t, n, "no JSON", encode{})
		start(t, n, "large", encode{"cats.mov"})
		start(t, n, "fine", pay{}, cluster.ID("another")) // the ID is that of the job
		time.Sleep(time.Second)
		is(t, n, "no JSON", "failed 1 jobs: encode the result of no JSON: json: unsupported type: func() (500)")
		is(t, n, "fine", "done 1 1")
		is(t, n, "large", "failed 1 jobs: step large: too large: the result of a step, and the record of a job with its result, must not exceed 1048576 bytes (500)")
		for _, c := range []struct {
			id   string
			m    cluster.Message
			want []error
			says string
		}{
			{"", pay{}, []error{cluster.ErrNotDelivered}, "the ID is empty"},
			{"fine", encode{}, []error{cluster.ErrNotDelivered}, "ID fine is already used by a job of kind pay"},
			{"lost", thumbnail{}, []error{cluster.ErrNotDelivered, cluster.ErrNoHandler}, "thumbnail"},
		} {
			err := jobs.Start(t.Context(), n, c.id, cluster.Any(), c.m)
			for _, want := range c.want {
				if !errors.Is(err, want) || !strings.Contains(err.Error(), c.says) {
					t.Errorf("%q: %v", c.id, err)
				}
			}
		}
		is(t, n, "lost", "not found 0")
		if _, err := jobs.Step(t.Context(), "x", func(context.Context) (int, error) { t.Error("it runs"); return 0, nil }); err == nil || !strings.Contains(err.Error(), "pass on") {
			t.Error(err)
		}
		jobs.Progress(t.Context(), 1)
	})
}
