package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A full stream rejects a send with ErrFull. Every accepted message is handled, even if it needs a retry, and then there
// is space again.
func checkFullStream(l *lab, p path) error {
	small := cluster.StreamLimits{MaxBytes: 1 << 20}
	l.config.Streams = map[string]cluster.StreamLimits{
		"work": small, "lanes": small, "keys": small, "mail": small, "fanout": small, "events": small,
	}
	l.start(first, p, failUntil(2), retries(1))
	l.must(l.client().PauseKind(l.ctx, p.kind))
	padding := strings.Repeat("x", 100<<10)
	var accepted []string
	var err error
	for _, name := range numbered(20) {
		if err = p.send(l.ctx, l.client(), body{name, padding}); err != nil {
			break
		}
		accepted = append(accepted, name)
	}
	if err := expectFull(err); err != nil {
		return err
	}
	l.must(l.client().ResumeKind(l.ctx, p.kind))
	if err := l.expectHandled(p, 20*time.Second, accepted...); err != nil {
		return err
	}
	if !waitFor(20*time.Second, func() bool { return p.send(l.ctx, l.client(), body{"later", padding}) == nil }) {
		return errors.New("the stream stays full")
	}
	return l.expectHandled(p, 10*time.Second, "later")
}

// A full account rejects a send with ErrFull. A handler that succeeds meanwhile is not repeated, and one that fails is
// retried.
func checkFullAccount(l *lab, p path) error {
	l.start(first, p, func(ctx context.Context, r *run) error {
		if err := busyFor(ctx, time.Second); err != nil || r.name == "succeeds" {
			return err
		}
		return failUntil(2)(ctx, r)
	}, retries(1))
	l.send(p, "succeeds", "fails")
	pass(time.Second / 2)
	l.limitAccount(1)
	rejected := expectFull(p.send(l.ctx, l.client(), body{Name: "rejected"}))
	pass(2 * time.Second)
	l.limitAccount(-1)
	pass(20 * time.Second)
	return cmp.Or(l.expectHandled(p, time.Second, "succeeds", "fails"),
		l.expectAttempts("succeeds", 1), l.expectAttempts("fails", 1, 2), l.expectAttempts("rejected"), rejected)
}

// expectFull returns an error unless the result of a send says that there was no space for it.
func expectFull(result error) error {
	if errors.Is(result, cluster.ErrFull) && errors.Is(result, cluster.ErrNotDelivered) {
		return nil
	}
	return fmt.Errorf("the send was not rejected with ErrFull: %w", cmp.Or(result, errors.New("it was accepted")))
}

// limitAccount sets how many bytes the account may store, or removes the limit if that is negative.
func (l *lab) limitAccount(bytes int64) {
	tiers := natstest.MemoryOnly()
	limits := tiers[""]
	limits.MaxMemory = bytes
	tiers[""] = limits
	l.must(l.server.Server.GlobalAccount().UpdateJetStreamLimits(tiers))
}

// abandonBacklog leaves one message on each path, named after it, in a cluster in which no node has run for 73 hours. It
// then starts a node of another service.
func abandonBacklog(l *lab, all []path, pause func(worker *node, kind string) error) {
	l.config.Forget = time.Minute
	worker := l.startAll(first, all, succeed)
	for _, p := range all {
		l.must(pause(worker, p.kind))
		l.send(p, p.name)
	}
	l.must(worker.Leave(l.ctx))
	worker.stop()
	l.sender.stop()
	pass(73 * time.Hour)
	type other struct{}
	l.start(second, messagePath[other]("", toAny), succeed)
}

// A message becomes a dead letter once it is 72 hours old and its kind has had no handler for an hour.
func checkExpiry(l *lab, all []path) map[string]error {
	abandonBacklog(l, all, func(worker *node, kind string) error { return worker.Pause(kind) })
	results := map[string]error{}
	pass(55 * time.Minute)
	for _, p := range all {
		if l.expectDeadLetters(p) != nil {
			results[p.name] = errors.New("the message expired within the hour")
		}
	}
	pass(10 * time.Minute)
	for _, p := range all {
		results[p.name] = cmp.Or(results[p.name], l.expectDeadLetters(p, p.name))
	}
	return results
}

// The backlog of a paused kind does not expire.
func checkPausedExpiry(l *lab, all []path) map[string]error {
	abandonBacklog(l, all, func(_ *node, kind string) error { return l.client().PauseKind(l.ctx, kind) })
	pass(65 * time.Minute)
	l.startAll(first, all, succeed)
	results := map[string]error{}
	for _, p := range all {
		l.must(l.client().ResumeKind(l.ctx, p.kind))
		results[p.name] = cmp.Or(l.expectDeadLetters(p), l.expectHandled(p, 5*time.Second, p.name))
	}
	return results
}
