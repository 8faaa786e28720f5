package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

const backoff = 2 * time.Second

var errFailed = errors.New("the handler failed")

func retries(n int) cluster.HandleOption {
	return cluster.Retry(cluster.RetryPolicy{Retries: n, Min: backoff, Max: backoff})
}

func failUntil(attempt int) script {
	return func(_ context.Context, r *run) error {
		if r.attempt < attempt {
			return errFailed
		}
		return nil
	}
}

// expectSpacing returns an error unless each run of a message starts between delay and a second more after the last.
func (l *lab) expectSpacing(name string, delay time.Duration) error {
	runs := l.runsOf(name)
	for i := 1; i < len(runs); i++ {
		if gap := runs[i].start.Sub(runs[i-1].end); gap < delay-time.Millisecond || gap > delay+time.Second {
			return fmt.Errorf("%s ran again after %v, want %v", name, gap, delay)
		}
	}
	return nil
}

// A failed message is retried after its backoff, with the next attempt number.
func checkRetry(l *lab, p path) error {
	l.start(first, p, failUntil(3), retries(2))
	l.send(p, "m")
	return cmp.Or(l.expectHandled(p, 10*time.Second, "m"), l.expectAttempts("m", 1, 2, 3), l.expectSpacing("m", backoff))
}

// A message without retries left becomes a dead letter with its last error, and a replay starts at the first attempt.
func checkDeadLetter(l *lab, p path) error {
	var fixed atomic.Bool
	l.start(first, p, func(context.Context, *run) error {
		if fixed.Load() {
			return nil
		}
		return errFailed
	}, retries(1))
	l.send(p, "m")
	pass(2 * backoff)
	if err := l.expectDeadLetters(p, "m"); err != nil {
		return err
	}
	letter := l.deadLetters(p)[0]
	if letter.Attempts != 2 || letter.Reason != errFailed.Error() {
		return fmt.Errorf("the dead letter has %d attempts and the reason %q", letter.Attempts, letter.Reason)
	}
	fixed.Store(true)
	l.must(l.client().DeadLetters().Replay(l.ctx, letter.Seq))
	return cmp.Or(l.expectHandled(p, 5*time.Second, "m"), l.expectAttempts("m", 1, 2, 1), l.expectDeadLetters(p))
}

// A snooze delays a message without using up an attempt.
func checkSnooze(l *lab, p path) error {
	const delay = 3 * time.Second
	l.start(first, p, func(_ context.Context, r *run) error {
		if len(l.runsOf(r.name)) < 3 {
			return cluster.Snooze(delay)
		}
		return nil
	}, retries(-1))
	l.send(p, "m")
	return cmp.Or(l.expectHandled(p, 10*time.Second, "m"), l.expectAttempts("m", 1, 1, 1), l.expectSpacing("m", delay))
}

// Nothing starts during a pause, which uses up no attempt even if it outlasts the ack deadline.
func checkPause(l *lab, p path) error {
	l.start(first, p, succeed, retries(-1))
	l.must(l.client().PauseKind(l.ctx, p.kind))
	l.send(p, "m")
	pass(20 * time.Second)
	if err := l.expectAttempts("m"); err != nil {
		return err
	}
	l.must(l.client().ResumeKind(l.ctx, p.kind))
	return cmp.Or(l.expectHandled(p, 2*time.Second, "m"), l.expectAttempts("m", 1))
}

// A retry that has to wait for the only handler slot uses up no attempt.
func checkBusySlot(l *lab, p path) error {
	l.start(first, p, func(ctx context.Context, r *run) error {
		if r.name == "slow" {
			return busyFor(ctx, 5*backoff)
		}
		return failUntil(3)(ctx, r)
	}, retries(2), cluster.Concurrency(1))
	l.send(p, "m")
	pass(backoff / 2)
	l.send(p, "slow")
	return cmp.Or(l.expectHandled(p, 10*backoff, "m", "slow"), l.expectAttempts("m", 1, 2, 3), l.expectAttempts("slow", 1))
}

// An operator finds the waiting messages, and a dropped one never runs.
func checkListAndDrop(l *lab, p path) error {
	l.start(first, p, succeed)
	l.must(l.client().PauseKind(l.ctx, p.kind))
	l.send(p, "a", "b", "c")
	pass(time.Second)
	var names, refs []string
	for m, err := range l.client().Queued().Find(l.ctx, cluster.QueuedFilter{Kind: p.kind}) {
		l.must(err)
		names = append(names, m.ID)
		refs = append(refs, m.Ref)
	}
	if !slices.Equal(slices.Sorted(slices.Values(names)), []string{"a", "b", "c"}) {
		return fmt.Errorf("the queued messages are %v", names)
	}
	if err := l.client().Queued().Drop(l.ctx, refs[slices.Index(names, "b")]); err != nil {
		return fmt.Errorf("drop: %w", err)
	}
	l.must(l.client().ResumeKind(l.ctx, p.kind))
	return cmp.Or(l.expectHandled(p, 3*time.Second, "a", "c"), l.expectAttempts("b"), l.expectDeadLetters(p))
}

// checkOperatorDeadLetter makes a waiting message a dead letter, and replays it after the others have run.
func checkOperatorDeadLetter(l *lab, p path) error {
	l.start(first, p, succeed)
	l.must(l.client().PauseKind(l.ctx, p.kind))
	l.send(p, "a", "b", "c")
	pass(time.Second)
	var ref string
	for m, err := range l.client().Queued().Find(l.ctx, cluster.QueuedFilter{Kind: p.kind, ID: "b"}) {
		l.must(err)
		ref = m.Ref
	}
	if ref == "" {
		return errors.New("the message is not queued")
	}
	if err := l.client().Queued().DeadLetter(l.ctx, ref); err != nil {
		return fmt.Errorf("dead-letter: %w", err)
	}
	l.must(l.client().ResumeKind(l.ctx, p.kind))
	if err := cmp.Or(l.expectHandled(p, 3*time.Second, "a", "c"), l.expectAttempts("b"), l.expectDeadLetters(p, "b")); err != nil {
		return err
	}
	l.must(l.client().DeadLetters().Replay(l.ctx, l.deadLetters(p)[0].Seq))
	return l.expectHandled(p, 5*time.Second, "a", "b", "c")
}

// A skipped event does not start, even if it is already waiting for a slot on its worker.
func checkSkip(l *lab, p path) error {
	blocker := mixedPath()
	release := make(chan struct{})
	l.startAll(first, []path{blocker, p}, func(_ context.Context, r *run) error {
		if r.name == "blocker" {
			<-release
		}
		return nil
	}, cluster.SharedLimit("db", 1))
	l.send(blocker, "blocker")
	pass(time.Second)
	l.send(p, "skipped")
	pass(10 * time.Millisecond)
	err := l.client().SkipGroup(l.ctx, "group", time.Time{})
	close(release)
	l.send(p, "later")
	return cmp.Or(err, l.expectHandled(p, 2*time.Second, "later"), l.expectAttempts("skipped"))
}

// A skip succeeds although no member is left to declare the last node of the group dead.
func checkSkipAfterCrash(l *lab, p path) error {
	n := l.start(first, p, hang)
	l.send(p, "skipped")
	pass(time.Second)
	n.kill()
	if err := l.client().SkipGroup(l.ctx, "group", time.Time{}); err != nil {
		return err
	}
	l.start(first, p, succeed)
	l.send(p, "later")
	return cmp.Or(l.expectHandled(p, 20*time.Second, "later"), l.expectAttempts("skipped", 1))
}
