package queue_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// startWith starts a node that handles the kind "k" with f, in one slot.
func (l *scheduleLab) startWith(id string, f func(*handler.Message) error) *queue.Queue {
	k := handler.New(handler.Kind{
		Name: "k", Concurrency: 1, Handle: handle(func(_ context.Context, m *handler.Message) error { return f(m) }),
	})
	l.config.Node = id
	q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	l.t.Cleanup(func() { _ = q.Close() })
	l.check(errors.Join(q.Prepare(l.t.Context()), q.Start(l.t.Context())))
	return q
}

// refuseWrites makes a stream full until the returned function is called.
func (l *scheduleLab) refuseWrites(name string) (accept func()) {
	config := must(l.js.Stream(l.t.Context(), l.sender.Stream(name))).CachedInfo().Config
	full := config
	full.MaxBytes = 1
	must(l.js.UpdateStream(l.t.Context(), full))
	return func() { must(l.js.UpdateStream(l.t.Context(), config)) }
}

func TestDueMessagesResumeSoonAfterAFullStream(t *testing.T) {
	natstest.Heavy(t)
	for name, to := range map[string]msgstore.Target{msgstore.Work: msgstore.Any, msgstore.Mail: msgstore.Node("a"), msgstore.Fanout: msgstore.All} {
		t.Run(name, func(t *testing.T) {
			inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
				var ran runs
				for _, id := range []string{"a", "b"} {
					l.startWith(id, func(m *handler.Message) error { ran.add(m.ID); return nil })
				}
				accept := l.refuseWrites(name)
				l.check(l.sender.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: "x", After: time.Second}))
				time.Sleep(70 * time.Second) // The message comes due and is refused many times.
				early := ran.of("x")
				accept()
				time.Sleep(3 * time.Second) // The next attempt must be within this time.
				want := 1
				if to == msgstore.All {
					want = 2
				}
				if early != 0 || ran.of("x") != want {
					t.Errorf("%d runs while the stream was full and %d afterwards, want 0 and %d", early, ran.of("x"), want)
				}
			})
		})
	}
}

func TestDeadLetterWaitsForSpaceWithoutAnotherAttempt(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		q := l.startWith("a", func(m *handler.Message) error { ran.add(m.ID); return backoff.Permanent(errNo) })
		accept := l.refuseWrites(msgstore.Dead)
		send(t, q, msgstore.Any, "x")
		time.Sleep(40 * time.Second) // The dead letter is refused many times.
		accept()
		time.Sleep(3 * time.Second) // The next attempt must be within this time.
		found := 0
		for d, err := range q.DeadLetters().List(t.Context(), "k") {
			l.check(err)
			if found++; d.ID != "x" || d.Reason != "no" || d.Attempts != 1 || d.Subject != "catga.test.work.k" {
				t.Errorf("the dead letter is %+v", d)
			}
		}
		if found != 1 || ran.of("x") != 1 {
			t.Errorf("%d dead letters after %d runs", found, ran.of("x"))
		}
	})
}

func TestMailboxTransferResumesSoonAfterAFullStream(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		q := l.startWith("a", func(m *handler.Message) error { ran.add(m.ID); return nil })
		accept := l.refuseWrites(msgstore.Work)
		send(t, q, msgstore.Node("gone"), "x")
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- q.Transfer(ctx, "gone", kvregistry.MailReroute) }()
		time.Sleep(5 * time.Second) // The move is refused.
		accept()
		time.Sleep(3 * time.Second) // The next attempt must be within this time.
		if ran.of("x") != 1 {
			t.Errorf("%d runs", ran.of("x"))
		}
		stop()
		l.check(<-done)
	})
}

func TestLongBackoffFreesItsSlotOnceLaterHasSpace(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		q := l.startWith("a", func(m *handler.Message) error {
			if ran.add(m.ID); m.ID == "slow" && m.Attempt == 1 {
				return handler.RetryAfter(time.Minute, errNo)
			}
			return nil
		})
		accept := l.refuseWrites(msgstore.Later)
		send(t, q, msgstore.Any, "slow", "next")
		time.Sleep(5 * time.Second) // The retry waits in the only slot.
		accept()
		time.Sleep(3 * time.Second) // The retry must move to LATER within this time.
		if ran.of("next") != 1 {
			t.Error("the next message has not run")
		}
		time.Sleep(51 * time.Second) // The backoff is almost over.
		early := ran.of("slow")
		time.Sleep(3 * time.Second) // The backoff is over.
		if early != 1 || ran.of("slow") != 2 {
			t.Errorf("%d runs before the end of the backoff and %d after it", early, ran.of("slow"))
		}
	})
}

func TestJoinDoesNotUpdateAnUnchangedConsumer(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		nc := l.server.Dial(t)
		creates := must(nc.SubscribeSync("$JS.API.CONSUMER.CREATE." + l.sender.Stream(msgstore.Work) + ".>"))
		l.check(nc.Flush())
		for _, id := range []string{"a", "b", "c"} {
			l.startWith(id, func(*handler.Message) error { return nil })
		}
		l.check(nc.Flush())
		if n, _, _ := creates.Pending(); n != 1 {
			t.Errorf("%d requests to create the consumer", n)
		}
	})
}

func TestReleaseSkipsTheMessagesOfOtherKinds(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		k := handler.New(handler.Kind{Name: "k"})
		q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
		defer func() { _ = q.Close() }()
		l.check(q.Prepare(t.Context()))
		send(t, q, msgstore.Any, "first")
		l.check(errors.Join(q.SendBatch(t.Context(), slices.Repeat([]msgstore.Message{{To: msgstore.Any, Kind: "other"}}, 1500))...))
		send(t, q, msgstore.Any, "last")
		work := must(l.js.Consumer(t.Context(), q.Stream(msgstore.Work), q.Naming.WorkConsumer("k")))
		fetch := func() (n int) {
			for range must(work.Fetch(2, jetstream.FetchMaxWait(time.Second))).Messages() {
				n++
			}
			return n
		}
		nc := l.server.Dial(t)
		acks := must(nc.SubscribeSync("$JS.ACK.>"))
		l.check(nc.Flush())
		delivered := fetch()
		l.check(q.Release(t.Context(), "k"))
		redelivered := fetch()
		if n, _, _ := acks.Pending(); delivered != 2 || redelivered != 2 || n > 10 {
			t.Errorf("%d delivered, and %d redelivered after %d naks", delivered, redelivered, n)
		}
	})
}

func TestSendersShareTheCleanupOfFanout(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.refuseWrites(msgstore.Fanout)
		nc := l.server.Dial(t)
		lists := must(nc.SubscribeSync("$JS.API.CONSUMER.LIST.>"))
		l.check(nc.Flush())
		var senders sync.WaitGroup
		for range 200 {
			senders.Go(func() {
				if err := l.sender.Send(t.Context(), msgstore.Message{To: msgstore.All, Kind: "k"}); !errors.Is(err, outcome.ErrFull) {
					t.Errorf("Send: %v", err)
				}
			})
		}
		senders.Wait()
		l.check(nc.Flush())
		if n, _, _ := lists.Pending(); n == 0 || n >= 200 {
			t.Errorf("200 senders listed the consumers %d times", n)
		}
	})
}
