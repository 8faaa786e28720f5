package jobs_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// book runs a step and registers its undo. Both write to the journal.
func book(ctx context.Context, ran *journal, name string) error {
	jobs.Undo(ctx, name, func(ctx context.Context) error { ran.add("undo " + name); return ctx.Err() })
	_, err := jobs.Step(ctx, name, func(context.Context) (bool, error) { ran.add(name); return true, nil })
	return err
}

func TestUndosRunWheneverAJobDoesNotSucceed(t *testing.T) {
	natstest.Heavy(t)
	cancel := func(ctx context.Context, n *cluster.Node) error { return jobs.Cancel(ctx, n, "x") }
	inBackoff := func(context.Context) error { return cluster.RetryAfter(day, errors.New("later")) }
	onQueued := func(do func(cluster.QueuedMessages, context.Context, string) error) func(context.Context, *cluster.Node) error {
		return func(ctx context.Context, n *cluster.Node) (err error) {
			for m, failure := range n.Queued().Find(ctx, cluster.QueuedFilter{ID: "x", Limit: 1}) {
				err = errors.Join(failure, do(n.Queued(), ctx, m.Ref))
			}
			return err
		}
	}
	for name, c := range map[string]struct {
		middle    func(context.Context) error // between the second and the third booking
		interfere func(context.Context, *cluster.Node) error
		wait      time.Duration
		want      string
	}{
		"rejected":  {middle: func(context.Context) error { return &cluster.HandlerError{Code: 402, Message: "no"} }, want: "failed 1 no (402)"},
		"exhausted": {middle: func(context.Context) error { return errors.New("oops") }, want: "failed 1 oops (500)"},
		"permanent": {middle: func(context.Context) error { return cluster.Permanent(errors.New("oops")) }, want: "failed 1 oops (500)"},
		"panics":    {middle: func(context.Context) error { panic("oops") }, want: "failed 1 the handler panicked (500)"},
		"canceled while suspended": {
			middle: func(ctx context.Context) error { return jobs.Sleep(ctx, "nap", day) }, interfere: cancel, want: "canceled 1",
		},
		"canceled while running": {
			middle: func(ctx context.Context) error { <-ctx.Done(); return nil }, interfere: cancel, want: "canceled 1",
		},
		"canceled in a backoff": {middle: inBackoff, interfere: cancel, want: "canceled 1"},
		"dropped":               {inBackoff, onQueued(cluster.QueuedMessages.Drop), 0, "canceled 1"},
		"made a dead letter": {
			inBackoff, onQueued(cluster.QueuedMessages.DeadLetter), 30 * time.Second,
			"failed 1 an operator moved the message to the dead letters after this error: later (500)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
					if err := errors.Join(book(ctx, &ran, "a"), book(ctx, &ran, "b")); err != nil {
						return false, err
					}
					if err := c.middle(ctx); err != nil {
						return false, err
					}
					_, err := jobs.Step(context.WithoutCancel(ctx), "c", func(context.Context) (bool, error) { ran.add("c"); return true, nil })
					return true, err
				}))
				startFlows(t, n, cluster.Any(), "x")
				time.Sleep(3 * time.Second)
				if c.interfere != nil {
					ran.want(t, "a", "b")
					wantError(t, c.interfere(ctx, n), nil)
				}
				time.Sleep(2*time.Second + c.wait)
				is(t, n, "x", c.want)
				ran.want(t, "a", "b", "undo b", "undo a")
				wantInTimeline(t, n, "x", "undo b; undo a")
				wantError(t, jobs.Retry(ctx, n, "x"), jobs.ErrNotRetryable)
				if letters := deadLetters(t, n); len(letters) > 0 || get(t, n, "x").Undoing {
					t.Errorf("the job is still undoing, or has %d dead letters", len(letters))
				}
			})
		})
	}
}

func TestUndosOfADroppedJobDoNotWaitForItsBackoff(t *testing.T) {
	natstest.Heavy(t)
	for name, to := range map[string]cluster.Target{"Any": cluster.Any(), "Key": cluster.Key("k"), "To": cluster.To("n")} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
					return false, errors.Join(book(ctx, &ran, "a"), cluster.RetryAfter(day, errors.New("later")))
				}))
				tooLargeToKeep := flow{strings.Repeat("x", 5000)}
				wantError(t, jobs.Start(ctx, n, "x", to, tooLargeToKeep), nil)
				time.Sleep(time.Second)
				if dropped, err := n.Queued().DropAll(ctx, cluster.QueuedFilter{Kind: "flow"}); dropped != 1 || err != nil {
					t.Errorf("DropAll returns %d, %v", dropped, err)
				}
				time.Sleep(2 * time.Second)
				is(t, n, "x", "canceled 1")
				ran.want(t, "a", "undo a")
			})
		})
	}
}

func TestUndosDoNotRunForASuspensionARetryAShutdownOrASuccess(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		var runs atomic.Int32
		register := handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			if err := book(ctx, &ran, "a"); err != nil {
				return false, err
			}
			switch runs.Add(1) {
			case 1:
				return false, errors.New("oops")
			case 2: // This is the last attempt.
				<-ctx.Done()
				return false, context.Cause(ctx)
			}
			return true, jobs.Sleep(ctx, "nap", time.Second)
		})
		c := clustertest.New(t)
		first := c.Node("first", register)
		startFlows(t, first, cluster.Any(), "x")
		time.Sleep(3 * time.Second)
		second := c.Node("second", register)
		wantError(t, first.Close(), nil)
		time.Sleep(20 * time.Second)
		wantFlow(t, second, "x", jobs.Done, "true")
		ran.want(t, "a")
	})
}

func TestUndoThatFailsForGoodCanBeRetried(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		var repaired atomic.Bool
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			jobs.Undo(ctx, "refund", func(context.Context) error {
				ran.add("refund")
				if !repaired.Load() {
					return errors.New("the bank is down")
				}
				return nil
			})
			if err := book(ctx, &ran, "a"); err != nil {
				return false, err
			}
			if _, err := jobs.AwaitSignal[bool](ctx, "paid", day); err != nil {
				return false, err
			}
			return true, book(ctx, &ran, "ship")
		}))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(time.Second)
		wantError(t, errors.Join(jobs.Cancel(ctx, n, "x"), jobs.Cancel(ctx, n, "x")), nil)
		time.Sleep(5 * time.Second)
		wantFlow(t, n, "x", jobs.Failed, "undo refund: the bank is down")
		wantError(t, jobs.Signal(ctx, n, "x", "paid", true), jobs.ErrEnded)
		if !get(t, n, "x").Undoing {
			t.Error("the job is not undoing")
		}
		repaired.Store(true)
		wantError(t, jobs.Retry(ctx, n, "x"), nil)
		_, err := jobs.Result[bool](ctx, n, "x")
		wantError(t, err, jobs.ErrCanceled)
		ran.want(t, "a", "undo a", "refund", "refund", "refund")
	})
}

// The replay cancels the handler's context after the last thing that is stored, so that has to include the undo of a step
// which was interrupted.
func TestUndoIsStoredBeforeTheNextStep(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		register := handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
			if err := cmp.Or(book(ctx, &ran, "a"), ctx.Err()); err != nil { // ctx.Err stands for a query outside of steps.
				return false, err
			}
			jobs.Undo(ctx, "b", func(context.Context) error { ran.add("undo b"); return nil })
			return jobs.Step(ctx, "b", func(ctx context.Context) (bool, error) {
				ran.add("b")
				<-ctx.Done()
				return false, ctx.Err()
			})
		})
		c := clustertest.New(t)
		web := c.Node("web", nil)
		c.Node("first", register)
		startFlows(t, web, cluster.Any(), "x")
		time.Sleep(time.Second)
		c.Kill("first")
		wantError(t, jobs.Cancel(t.Context(), web, "x"), nil)
		c.Node("second", register)
		time.Sleep(2 * time.Minute)
		ran.want(t, "a", "b", "undo b", "undo a")
	})
}

// A transfer withdraws, fails to deposit, and is undone. Its worker crashes at each of its writes in turn.
func TestSagaSurvivesACrashAtEveryWrite(t *testing.T) {
	natstest.Heavy(t)
	for write, crashed := 1, true; crashed && !t.Failed(); write++ {
		crashed = false
		t.Run(fmt.Sprint(write), func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var ran journal
				register := handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (bool, error) {
					if err := book(ctx, &ran, "withdraw"); err != nil {
						return false, err
					}
					return jobs.TryStep(ctx, "deposit", cluster.RetryPolicy{Retries: 1}, func(context.Context) (bool, error) {
						ran.add("deposit")
						return false, errors.New("the account is closed")
					})
				})
				c := clustertest.New(t)
				web := c.Node("web", nil)
				c.Node("first", register)
				start(t, web, "x", flow{}, cluster.After(time.Second))
				killed := c.KillAtWrite("first", write)
				time.Sleep(4 * time.Second)
				if crashed = killed(); crashed {
					c.Node("second", register)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				_, err := jobs.Result[bool](ctx, web, "x")
				wantFlow(t, web, "x", jobs.Failed, "the account is closed")
				ran.mu.Lock()
				defer ran.mu.Unlock()
				if got := slices.Compact(ran.lines); !slices.Equal(got, []string{"withdraw", "deposit", "undo withdraw"}) {
					natstest.Violationf(t, "the saga did %q, and ended with %v", got, err)
				}
			})
		})
	}
}

func TestTryStep(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var ran journal
		begin := time.Now()
		ctx, n := t.Context(), clustertest.New(t).Node("n", handleFlows(func(ctx context.Context, _ *cluster.Node, _ string) (string, error) {
			paid, err := jobs.TryStep(ctx, "card", cluster.RetryPolicy{Retries: 3, Min: 10 * time.Second}, func(context.Context) (string, error) {
				ran.add(fmt.Sprint("card at ", time.Since(begin).Truncate(5*time.Second)))
				if time.Since(begin) < time.Second {
					panic("oops")
				}
				return "", errDeclined
			})
			if errors.Is(err, jobs.ErrStepFailed) && errors.Is(err, errDeclined) {
				paid, err = jobs.TryStep(ctx, "wallet", cluster.RetryPolicy{}, func(context.Context) (string, error) {
					ran.add("wallet")
					return "wallet", nil
				})
			}
			if err != nil {
				return "", err
			}
			return paid, jobs.Sleep(ctx, "replay", time.Second)
		}, cluster.Retry(cluster.RetryPolicy{Retries: -1})))
		startFlows(t, n, cluster.Any(), "x")
		time.Sleep(36 * time.Second)
		if j := get(t, n, "x"); j.Reason != "retry" || j.WaitsFor != "retry card" || j.Error != "declined" ||
			j.StepAttempt != 3 || j.MaxAttempts != 4 || !j.NextRun.After(time.Now()) {
			t.Errorf("the job is %+v", j)
		}
		wantError(t, jobs.Retry(ctx, n, "x"), nil)
		time.Sleep(5 * time.Second)
		is(t, n, "x", `done 1 "wallet"`)
		ran.want(t, "card at 0s", "card at 10s", "card at 30s", "card at 35s", "wallet")
		wantInTimeline(t, n, "x", "error card the step panicked: oops; error card declined")
	})
}
