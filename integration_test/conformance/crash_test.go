package conformance

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// failoverTime is a generous bound for detecting a crash and redelivering its messages.
const failoverTime = 5 * time.Second

func hang(ctx context.Context, _ *run) error { return busyFor(ctx, time.Hour) }

// A message whose node crashes runs again when the node restarts, and the crash is not a failed attempt.
func checkRestart(l *lab, p path) error {
	n := l.start(first, p, hang, retries(-1))
	l.send(p, "m")
	pass(time.Second)
	n.kill()
	l.start(first, p, succeed, retries(-1))
	return cmp.Or(l.expectHandled(p, failoverTime, "m"), l.expectAttempts("m", 1, 1))
}

// A message whose node crashes moves to another node.
func checkFailover(l *lab, p path) error { return failOverAfter(l, p, time.Second) }

// That takes no longer if the handler had been running for a long time.
func checkLongFailover(l *lab, p path) error { return failOverAfter(l, p, 65*time.Second) }

func failOverAfter(l *lab, p path, running time.Duration) error {
	n := l.start(first, p, hang, retries(-1))
	l.send(p, "m")
	pass(running)
	l.start(second, p, succeed, retries(-1))
	pass(time.Second)
	n.kill()
	return cmp.Or(l.expectHandled(p, failoverTime, "m"), l.expectAttempts("m", 1, 1))
}

// A handler that outlasts the ack deadline and every request timeout runs once.
func checkLongHandler(l *lab, p path) error {
	const duration = 70 * time.Second
	l.start(first, p, func(ctx context.Context, _ *run) error { return busyFor(ctx, duration) })
	l.send(p, "m")
	err := l.expectHandled(p, duration+time.Second, "m")
	pass(time.Minute) // A forgotten backup of the message would be due by now.
	return cmp.Or(err, l.expectAttempts("m", 1))
}

// A message that crashes its process becomes a dead letter, and the messages that ran beside it are handled.
func checkPoison(l *lab, p path) error { return poisonAfter(l, p, time.Second) }

// That also holds if the process crashes before it can store anything about the other messages.
func checkInstantPoison(l *lab, p path) error { return poisonAfter(l, p, 0) }

func poisonAfter(l *lab, p path, running time.Duration) error {
	s := func(ctx context.Context, r *run) error {
		if r.name != "poison" {
			return busyFor(ctx, 3*time.Second)
		}
		if busyFor(ctx, running) == nil {
			r.node.kill()
		}
		return errors.New("the process has crashed")
	}
	n := l.start(first, p, s)
	neighbors := numbered(6)
	l.must(l.client().PauseKind(l.ctx, p.kind))
	l.send(p, neighbors[:3]...)
	l.send(p, "poison")
	l.send(p, neighbors[3:]...)
	if err := l.client().ResumeKind(l.ctx, p.kind); !n.isKilled() { // The node may crash before it confirms.
		l.must(err)
	}
	waitFor(3*time.Minute, func() bool {
		if n.isKilled() {
			n = l.start(first, p, s)
		}
		settled := len(l.deadLetters(p))
		for _, name := range neighbors {
			if l.hasSucceeded(name) {
				settled++
			}
		}
		return settled > len(neighbors)
	})
	return cmp.Or(l.expectDeadLetters(p, "poison"), l.expectHandled(p, time.Second, neighbors...))
}
