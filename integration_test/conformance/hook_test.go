package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// hookBackoff is how long a message waits after its dead-letter hook has failed, with a margin.
const hookBackoff = 31 * time.Second

// flakyHook is a dead-letter hook whose first calls fail.
type flakyHook struct {
	failures int32
	calls    atomic.Int32
	reason   atomic.Value // the text that the last call has got
}

func (h *flakyHook) option() cluster.HandleOption {
	return cluster.OnDeadLetter(func(_ context.Context, _ *cluster.Msg[cluster.Raw], reason error) error {
		h.reason.Store(reason.Error())
		if h.calls.Add(1) <= h.failures {
			return errors.New("the mail server is down")
		}
		return nil
	})
}

func failPermanently(context.Context, *run) error { return cluster.Permanent(errFailed) }

// expectFinal returns an error unless the hook has succeeded, and "m" is a dead letter with the given attempts and reason.
func (l *lab) expectFinal(p path, h *flakyHook, attempts int, reason string) error {
	if err := l.expectDeadLetters(p, "m"); err != nil {
		return err
	}
	letter, calls := l.deadLetters(p)[0], h.calls.Load()
	if letter.Attempts != attempts || !strings.Contains(letter.Reason, reason) {
		return fmt.Errorf("the dead letter has %d attempts and the reason %q", letter.Attempts, letter.Reason)
	}
	if calls != h.failures+1 || h.reason.Load() != letter.Reason {
		return fmt.Errorf("the hook was called %d times, last with %q", calls, h.reason.Load())
	}
	return nil
}

// If the dead-letter hook fails, only the hook is repeated. The dead letter is as if it had not failed, and can be replayed.
func checkFailedHook(l *lab, p path) error {
	hook := &flakyHook{failures: 2}
	l.start(first, p, func(_ context.Context, r *run) error {
		if len(l.runsOf(r.name)) <= 2 {
			panic(errFailed)
		}
		return nil
	}, retries(1), hook.option())
	l.send(p, "m")
	pass(backoff + 2*hookBackoff)
	if err := cmp.Or(l.expectAttempts("m", 1, 2), l.expectFinal(p, hook, 2, errFailed.Error())); err != nil {
		return err
	}
	letter := l.deadLetters(p)[0]
	if !strings.Contains(letter.Stack, "hook_test.go") {
		return fmt.Errorf("the dead letter has the stack %q", letter.Stack)
	}
	l.must(l.client().DeadLetters().Replay(l.ctx, letter.Seq))
	return cmp.Or(l.expectHandled(p, 5*time.Second, "m"), l.expectAttempts("m", 1, 2, 1))
}

// That also holds if the node crashes between two calls of the hook.
func checkFailedHookAndCrash(l *lab, p path) error {
	hook := &flakyHook{failures: 1}
	n := l.start(first, p, failPermanently, hook.option())
	l.send(p, "m")
	pass(time.Second)
	n.kill()
	l.start(first, p, succeed, hook.option())
	pass(hookBackoff + failoverTime)
	return cmp.Or(l.expectAttempts("m", 1), l.expectFinal(p, hook, 1, errFailed.Error()))
}

// It holds if the hook fails during the graceful shutdown of the only node, whose dispatchers have already stopped.
func checkFailedHookAndShutdown(l *lab, p path) error {
	hook := &flakyHook{failures: 1}
	n := l.start(first, p, func(ctx context.Context, r *run) error {
		return cmp.Or(busyFor(ctx, 3*time.Second), failPermanently(ctx, r))
	}, hook.option())
	l.send(p, "m")
	pass(time.Second)
	l.must(n.Leave(l.ctx))
	l.start(first, p, succeed, hook.option())
	pass(hookBackoff)
	return cmp.Or(l.expectAttempts("m", 1), l.expectFinal(p, hook, 1, errFailed.Error()))
}

// A poison message whose hook fails crashes no further process.
func checkFailedHookAndPoison(l *lab, p path) error {
	hook := &flakyHook{failures: 1}
	crash := func(ctx context.Context, r *run) error {
		if busyFor(ctx, time.Second) == nil {
			r.node.kill()
		}
		return errors.New("the process has crashed")
	}
	n := l.start(first, p, crash, hook.option())
	l.send(p, "m")
	waitFor(3*time.Minute, func() bool {
		if n.isKilled() {
			n = l.start(first, p, crash, hook.option())
		}
		return hook.calls.Load() > 0
	})
	crashes := len(l.runsOf())
	pass(hookBackoff)
	if runs := len(l.runsOf()); runs != crashes {
		return fmt.Errorf("it has run %d times before its hook failed, and %d times in total", crashes, runs)
	}
	return l.expectFinal(p, hook, 8, "delivered too often")
}

// A hook that returns the ErrDuplicate of its own Send has done its work, and the dead letter is stored.
func checkDuplicateInHook(l *lab, p path) error {
	l.start(first, p, failPermanently, cluster.OnDeadLetter(func(context.Context, *cluster.Msg[cluster.Raw], error) error {
		return fmt.Errorf("notify the customer: %w", cluster.ErrDuplicate)
	}))
	l.send(p, "m")
	pass(time.Second)
	return l.expectDeadLetters(p, "m")
}

// The reasons of many final failures are larger than a checkpoint, and a successor still runs none of their handlers.
func TestManyFinalFailuresSurviveAFailover(t *testing.T) {
	natstest.Heavy(t)
	for _, name := range []string{"Key", "Event"} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				l, p, names := newLab(t), findPath(name), numbered(300)
				l.config.Log = slog.New(slog.DiscardHandler)
				hook := &flakyHook{failures: int32(len(names))}
				escaped := errors.New(strings.Repeat("<", 1<<10)) // JSON needs six bytes for each.
				n := l.start(first, p, func(context.Context, *run) error { return cluster.Permanent(escaped) },
					hook.option(), cluster.Concurrency(len(names)))
				l.whilePaused(p, func() { l.send(p, names...) })
				pass(10 * time.Second)
				n.kill()
				l.start(second, p, succeed, hook.option())
				pass(hookBackoff)
				letters := l.deadLetters(p)
				if runs := len(l.runsOf()); runs != len(names) || len(letters) != len(names) {
					t.Fatalf("%d messages had %d runs and %d dead letters", len(names), runs, len(letters))
				}
				for _, letter := range letters {
					if !strings.HasPrefix(letter.Reason, "<<<<") {
						t.Fatalf("%s has the reason %q", letter.ID, letter.Reason)
					}
				}
			})
		})
	}
}
