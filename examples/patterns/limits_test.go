package patterns_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

// Limits is part of the body of a message, so it also passes through the outbox and a replay.
type Limits struct {
	Retries int
	Timeout time.Duration
}

// withLimits runs one attempt under the limits of its message. The Retry and TimeLimit of the handler are the upper bounds,
// and still decide about panics and Msg.Last. Return Snooze and ErrLeaving outside of f, where they would count as failures.
func withLimits(ctx context.Context, attempt int, limits Limits, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limits.Timeout)
	defer cancel()
	err := f(limited)

	isInterrupted := errors.Is(ctx.Err(), context.Canceled) // A shutdown must not cause a dead letter.
	if err != nil && attempt > limits.Retries && !isInterrupted {
		return cluster.Permanent(err)
	}
	return err
}

// hasExpired reports whether the handler should drop a message by returning nil. A delay does not count toward the age, and a
// replay resets it. Expired messages still use space and rate limits. In a workflow, call it inside the first step.
func hasExpired[T any](m *cluster.Msg[T], maxAge time.Duration) bool {
	return time.Since(m.Sent) > maxAge
}

type Webhook struct{ Limits Limits }

func (Webhook) Kind() string { return "webhook.deliver" }

func TestLimitsPerMessage(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int32
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[Webhook]) error {
				return withLimits(ctx, m.Attempt, m.Body.Limits, func(ctx context.Context) error {
					runs.Add(1)
					<-ctx.Done()
					return ctx.Err()
				})
			})
		}
		c := clustertest.New(t)
		node := c.Node("a", register)
		want := func(wantRuns int32, wantDead int) {
			t.Helper()
			time.Sleep(30 * time.Second) // Short timeouts and the backoff pass.
			if got, dead := runs.Swap(0), len(c.DeadLetters()); got != wantRuns || dead != wantDead {
				t.Fatalf("got %d runs and %d dead letters, want %d and %d", got, dead, wantRuns, wantDead)
			}
		}
		send := func(limits Limits) {
			if err := node.Send(t.Context(), cluster.Any(), Webhook{limits}); err != nil {
				t.Fatal(err)
			}
		}

		send(Limits{Retries: 0, Timeout: time.Second})
		want(1, 1)
		send(Limits{Retries: 2, Timeout: time.Second})
		want(3, 2)

		send(Limits{Retries: 0, Timeout: 20 * time.Second})
		time.Sleep(time.Second) // The only attempt is running.
		_ = node.Close()
		c.Node("b", register)
		want(2, 3)
	})
}

func TestMessagesExpire(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		handled := make(chan string, 2)
		c, ctx := clustertest.New(t), t.Context()
		node := c.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[Webhook]) error {
				if !hasExpired(m, 10*time.Second) {
					handled <- m.ID
				}
				return nil
			})
		})

		err := errors.Join(
			node.PauseKind(ctx, Webhook{}.Kind()),
			node.Send(ctx, cluster.Any(), Webhook{}, cluster.ID("stale")),
			node.Send(ctx, cluster.Any(), Webhook{}, cluster.ID("delayed"), cluster.After(18*time.Second)),
		)
		time.Sleep(20 * time.Second) // The first message expires.
		if err := errors.Join(err, node.ResumeKind(ctx, Webhook{}.Kind())); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if count := len(handled); count != 1 || <-handled != "delayed" {
			t.Errorf("got %d handled messages, want only the delayed one", count)
		}
	})
}
