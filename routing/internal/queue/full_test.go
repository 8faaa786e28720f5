package queue_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// LATER drops old schedules when it is full. So it refuses new ones before that, and loses none.
func TestFullLater(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	k := ran.kind()
	k.Retries, k.MinBackoff, k.MaxBackoff = 11, time.Millisecond, 10*time.Millisecond
	count := k.Handle
	k.Handle = func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		if m.ID == "bad" || m.ID == "retried" && m.Attempt < 12 {
			return handler.Answer{}, errNo
		}
		return count(ctx, m)
	}
	q := start(t, url, config{Node: "a", Streams: provision.Options{MaxBytes: 2 << 20}}, k)
	var stored []string
	var err error
	for i := 0; err == nil && i < 1000; i++ {
		m := msgstore.Message{To: msgstore.Any, Kind: "k", ID: fmt.Sprint(i), After: time.Hour, Data: make([]byte, 5_000)}
		if err = q.Send(t.Context(), m); err == nil {
			stored = append(stored, m.ID)
		}
	}
	if !errors.Is(err, outcome.ErrFull) || !errors.Is(err, outcome.ErrNotDelivered) || len(stored) < 100 {
		t.Fatalf("after %d messages: %v", len(stored), err)
	}
	broadcast := msgstore.Message{To: msgstore.All, Kind: "k", ID: "broadcast", After: time.Hour, Data: make([]byte, 10_000)}
	if errs := q.SendBatch(t.Context(), []msgstore.Message{broadcast}); !errors.Is(errors.Join(errs...), outcome.ErrFull) {
		t.Errorf("a delayed broadcast: %v", errs)
	}
	send(t, q, msgstore.Any, "retried", "bad")
	natstest.Eventually(t, "a message that fails is tried as often as elsewhere", func() bool { return ran.of("retried") == 1 })
	if l := letters(t, q, 1)[0]; l.ID != "bad" || l.Attempts != 12 || l.Reason != "no" {
		t.Errorf("%+v", l)
	}
	for _, id := range stored {
		if err := q.Cancel(t.Context(), id); err != nil {
			t.Errorf("%s does not wait any more: %v", id, err)
		}
	}
	natstest.Eventually(t, "there is room again", func() bool {
		return q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", After: time.Millisecond}) == nil
	})
}

// An absent node fills the stream of broadcasts. When it is marked as dead, it misses what the
// stream kept for it, and the others get new broadcasts.
func TestFullFanout(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	begin := time.Now()
	absent := start(t, url, config{Node: "absent", Streams: provision.Options{MaxBytes: 1 << 20}}, b.kind())
	if err := absent.Close(); err != nil {
		t.Fatal(err)
	}
	dead := "nobody"
	var log bytes.Buffer
	q := start(t, url, config{Node: "a", Gone: func(id string) bool { return id == dead }, Log: slog.New(slog.NewTextHandler(&log, nil))}, a.kind())
	var err error
	n := 0
	for ; err == nil && n < 100; n++ {
		err = q.Send(t.Context(), msgstore.Message{To: msgstore.All, Kind: "k", Data: make([]byte, 100_000)})
	}
	if !errors.Is(err, outcome.ErrFull) {
		t.Fatalf("after %d messages: %v", n, err)
	}
	dead = "absent"
	ms := []msgstore.Message{{To: msgstore.All, Kind: "k", ID: "x", Data: make([]byte, 100_000)}}
	natstest.Eventually(t, "there is room", func() bool { return q.SendBatch(t.Context(), ms) == nil })
	if took := time.Since(begin); took < 3*time.Second {
		t.Errorf("a node lost its broadcasts after %v, while it could still have been joining", took)
	}
	natstest.Eventually(t, "the other node handles it", func() bool { return a.of("x") == 1 })
	_ = q.Close() // nothing writes to the log any more
	if n := strings.Count(log.String(), "retained for an absent node"); n != 1 {
		t.Errorf("%d nodes miss broadcasts: %s", n, &log)
	}
}

// Accounts of managed NATS have limits.
func TestLimitedAccounts(t *testing.T) {
	t.Parallel()
	limits := []string{"max_consumers: 1000", "max_bytes_required: true", "disk_max_stream_bytes: 100M", "max_ack_pending: 100"}
	var accounts strings.Builder
	accounts.WriteString("accounts {\nSYS { users: [ { user: sys, password: p } ] }\nOPEN { jetstream: enabled, users: [ { user: open, password: p } ] }\n")
	for i, limit := range limits {
		fmt.Fprintf(&accounts, "A%d { jetstream { max_file: 10G, %s }, users: [ { user: u%d, password: p } ] }\n", i, limit, i)
	}
	url := natstest.Start(t, natstest.ConfigText(accounts.String()+"}\nsystem_account: SYS\nno_auth_user: open")).URL()
	for i, limit := range limits {
		t.Run(strings.Fields(limit)[0], func(t *testing.T) {
			var ran runs
			q := join(t, strings.Replace(url, "//", fmt.Sprintf("//u%d:p@", i), 1), "a", ran.kind())
			send(t, q, msgstore.Any, "any")
			send(t, q, msgstore.All, "all")
			send(t, q, msgstore.Node("a"), "one")
			if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "later", After: time.Millisecond}); err != nil {
				t.Error(err)
			}
			natstest.Eventually(t, "all are handled", func() bool { return ran.len() == 4 })
		})
	}
}

// Delayed messages for a full stream do not hold up the others.
func TestDelayedMessagesForAFullStream(t *testing.T) {
	t.Parallel()
	for name, to := range map[string]msgstore.Target{msgstore.Mail: msgstore.Node("lost"), msgstore.Work: msgstore.Any} {
		t.Run(name, func(t *testing.T) {
			url := natstest.Start(t).URL()
			var ran runs
			q := join(t, url, "a", ran.kind())
			full := must(stream(t, url, name).Info(t.Context())).Config
			full.MaxMsgs = 1
			must(must(jetstream.New(natstest.Dial(t, url))).UpdateStream(t.Context(), full))
			delayed := make([]msgstore.Message, 1100) // more than may be in progress
			for i := range delayed {
				delayed[i] = msgstore.Message{To: to, Kind: "nobody", After: time.Millisecond}
			}
			if errs := q.SendBatch(t.Context(), delayed); errs != nil {
				t.Fatal(errs)
			}
			time.Sleep(time.Second) // The messages must come due.
			if err := q.Send(t.Context(), msgstore.Message{To: msgstore.All, Kind: "k", ID: "x", After: time.Millisecond}); err != nil {
				t.Fatal(err)
			}
			natstest.Eventually(t, "another delayed message is handled", func() bool { return ran.of("x") == 1 })
		})
	}
}

// A delayed message that its stream does not take becomes a dead letter. Otherwise it would hold up the
// sweep of LATER.
func TestDelayedMessageThatIsTooLarge(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	q := join(t, url, "a", ran.kind())
	mail := must(stream(t, url, "MAIL").Info(t.Context())).Config
	mail.MaxMsgSize = 1000
	must(must(jetstream.New(natstest.Dial(t, url))).UpdateStream(t.Context(), mail))
	m := msgstore.Message{To: msgstore.Node("a"), Kind: "k", ID: "x", After: time.Millisecond, Data: make([]byte, 2000)}
	if err := q.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	holds(t, url, "DEAD", 1)
	holds(t, url, "LATER", 0)
	for l, err := range q.DeadLetters().List(t.Context(), "k") {
		if err != nil || l.ID != "x" || len(l.Message.Data) != 2000 || l.Subject != "catga."+cluster+".node.a.k" {
			t.Errorf("%+v, %v", l, err)
		}
	}
}

// DEAD is full. Messages that cannot become dead letters do not hold up the others of their kind.
func TestOthersRunWhileDeadIsFull(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	q := join(t, url, "a", handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error {
		ran.add(m.ID)
		if m.ID != "good" {
			return backoff.Permanent(errNo)
		}
		return nil
	})})
	c := stream(t, url, "DEAD").CachedInfo().Config
	c.MaxBytes = 10_000
	must(must(jetstream.New(natstest.Dial(t, url))).UpdateStream(t.Context(), c))
	bad := make([]msgstore.Message, 1100) // the consumer has 1,000 places
	for i := range bad {
		bad[i] = msgstore.Message{To: msgstore.Any, Kind: "k", Header: queue.Label(fmt.Sprint("bad", i))}
	}
	if errs := q.SendBatch(t.Context(), bad); errs != nil {
		t.Fatal(errs)
	}
	for failed := 100; failed <= 1000; failed += 100 { // A slow machine only has to make progress.
		natstest.Eventually(t, "they fail", func() bool { return ran.len() >= failed })
	}
	send(t, q, msgstore.Any, "good")
	natstest.Eventually(t, "another one runs", func() bool { return ran.of("good") == 1 })
}

// LATER becomes half full while a handler runs for long. The copy of its message can still be replaced, so it does not
// become due.
func longHandlerWhileLaterIsFull(t *testing.T) {
	t.Helper()
	url := natstest.Start(t).URL()
	var ran runs
	finish := make(chan struct{})
	defer close(finish)
	k := handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error {
		if ran.add(m.ID); m.ID == "long" {
			<-finish
		}
		return nil
	})}
	c := crampedConfig("a")
	q := start(t, url, c, k)
	c.Node = "b"
	start(t, url, c, k)
	send(t, q, msgstore.Any, "long")
	fillHalfOfWork(t, q)
	holds(t, url, "LATER", 1)
	for _, size := range []int{10_000, 1000, 0, 0, 0, 0, 0, 0, 0, 0} {
		time.Sleep(15 * time.Millisecond) // The sender's cached size of LATER must expire.
		for err := error(nil); err == nil; {
			err = q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", After: time.Hour, Data: make([]byte, size)})
		}
	}
	time.Sleep(2 * longAfter) // The first standby would have come due by then.
	if n := ran.of("long"); n != 1 {
		natstest.Violationf(t, "it ran %d times", n)
	}
}
