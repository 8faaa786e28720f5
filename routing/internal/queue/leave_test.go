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

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// What runs finishes, what has not begun runs elsewhere at once.
func TestLeave(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	slow := func(r *runs) handler.Kind {
		return handler.Kind{Concurrency: 4, Handle: handle(func(_ context.Context, m *handler.Message) error {
			time.Sleep(20 * time.Millisecond) // Simulate the work.
			r.add(m.ID)
			return nil
		})}
	}
	q := join(t, url, "a", slow(&a))
	for i := range 100 {
		send(t, q, msgstore.Any, fmt.Sprint(i))
	}
	natstest.Eventually(t, "it works", func() bool { return a.len() > 10 })
	if err := q.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	left, handled := time.Now(), a.len()
	join(t, url, "b", slow(&b))
	natstest.Eventually(t, "the rest is handled", func() bool { return a.len()+b.len() == 100 })
	if a.len() != handled || time.Since(left) > 10*time.Second {
		t.Errorf("it handled %d, then %d; the rest took %v", handled, a.len(), time.Since(left))
	}
}

// Close waits a second for a handler that ignores the end of its ctx, and another node runs its
// message.
func TestClose(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var log bytes.Buffer
	began, cause, finish := make(chan bool, 2), make(chan error, 2), make(chan struct{})
	defer close(finish)
	q := start(t, url, config{Node: "a", Log: slog.New(slog.NewTextHandler(&log, nil))}, handler.Kind{Handle: handle(func(ctx context.Context, m *handler.Message) error {
		began <- true
		<-ctx.Done()
		cause <- context.Cause(ctx)
		if m.ID == "ignores" {
			<-finish
		}
		return ctx.Err()
	})})
	send(t, q, msgstore.Any, "obeys", "ignores")
	for range 2 {
		<-began
	}
	begin := time.Now()
	if err := q.Close(); err != nil {
		t.Error(err)
	}
	if took := time.Since(begin); took < 900*time.Millisecond || took > 5*time.Second {
		t.Errorf("Close took %v", took)
	}
	for range 2 {
		if err := <-cause; !errors.Is(err, outcome.ErrClosed) {
			t.Errorf("the cause is %v", err)
		}
	}
	if !strings.Contains(log.String(), "handlers are still running") || !strings.Contains(log.String(), "kind=k") {
		t.Errorf("the log does not name the kind: %s", &log)
	}
	var b runs
	join(t, url, "b", b.kind())
	natstest.Eventually(t, "another node runs both", func() bool { return b.len() == 2 })
	if took := time.Since(begin); took > 10*time.Second {
		t.Errorf("that took %v", took)
	}
}

// In a rolling restart, nodes can end a handler many times. That is no crash.
func TestCloseIsNoCrash(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	sender := open(t, url, config{Node: "sender"})
	send(t, sender, msgstore.Any, "x")
	for i := range 10 {
		begun := make(chan struct{}, 1)
		q := join(t, url, fmt.Sprint("n", i), handler.Kind{Handle: handle(func(ctx context.Context, _ *handler.Message) error {
			begun <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		})})
		select {
		case <-begun:
		case <-time.After(20 * time.Second):
			t.Fatalf("it does not run after %d restarts", i)
		}
		if err := q.Close(); err != nil {
			t.Error(err)
		}
	}
}

// An idle node does not wait for a server that is gone.
func TestLeaveWithoutAConnection(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	var ran runs
	q := join(t, server.URL(), "a", ran.kind())
	server.Kill()
	begin := time.Now()
	err := q.Leave(t.Context())
	if took := time.Since(begin); took > 5*time.Second {
		t.Errorf("Leave took %v", took)
	}
	if err != nil {
		t.Errorf("Leave() = %v, want nil, because there is no ack to confirm", err)
	}
}

// A node that leaves or is closed keeps what it needs to come back, and nothing else.
func TestWhatANodeLeavesBehind(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	for _, c := range []struct {
		name         string
		anonymous    bool
		end          func(*queue.Queue) error
		mail, fanout bool
		waits        bool // a message in its mailbox
	}{
		{"leaves", false, func(q *queue.Queue) error { return q.Leave(t.Context()) }, true, true, false},
		{"closes", false, (*queue.Queue).Close, true, true, false}, // another process may have its name
		{"anonymous-leaves", true, func(q *queue.Queue) error { return q.Leave(t.Context()) }, false, false, false},
		{"anonymous-closes", true, (*queue.Queue).Close, false, false, false},
		{"anonymous-with-mail", true, (*queue.Queue).Close, false, false, true},
	} {
		runs := make(chan bool, 1)
		q := start(t, url, config{Node: c.name, Anonymous: c.anonymous}, handler.Kind{Handle: handle(func(ctx context.Context, _ *handler.Message) error {
			runs <- true
			<-ctx.Done()
			return ctx.Err()
		})})
		if c.waits {
			send(t, q, msgstore.Node(c.name), "x")
			<-runs
		}
		if err := c.end(q); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		for name, want := range map[string]bool{"MAIL": c.mail, "FANOUT": c.fanout} {
			_, err := stream(t, url, name).Consumer(t.Context(), "n:"+c.name)
			if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
				t.Error(err)
			}
			if have := err == nil; have != want {
				t.Errorf("%s: its consumer of %s is there: %v, want %v", c.name, name, have, want)
			}
		}
	}
	join(t, url, "next", handler.Kind{Handle: handle(func(context.Context, *handler.Message) error { return nil })})
	holds(t, url, "MAIL", 1) // what the last one did not finish
}

// Prepare takes nothing from a process that has the name, and what is sent after it waits.
func TestPrepare(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var old, successor runs
	q := join(t, url, "a", old.kind())
	next := open(t, url, config{Node: "a", Kinds: map[string]*handler.Runner{"k": handler.New(successor.kind())}})
	for range 2 {
		if err := next.Prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	send(t, next, msgstore.Node("a"), "1", "2")
	natstest.Eventually(t, "the first process handles them", func() bool { return old.len() == 2 })
	if err := q.Close(); err != nil {
		t.Error(err)
	}
	send(t, next, msgstore.Node("a"), "3")
	send(t, next, msgstore.All, "4")
	if successor.len() != 0 {
		t.Error("it ran a message before Start")
	}
	if err := next.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the second process handles the others", func() bool { return successor.len() == 2 })
	if err := next.Check(t.Context()); err != nil {
		t.Error(err)
	}
	if known, err := next.HasWorkConsumer(t.Context(), "k"); err != nil || !known {
		t.Errorf("%v, %v", known, err)
	}
	if known, err := next.HasWorkConsumer(t.Context(), "other"); err != nil || known {
		t.Errorf("%v, %v", known, err)
	}
}

// A handled message does not stay in its stream if the servers store its ack late.
func TestAckThatIsStoredLate(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3).Servers
	for id, late := range map[string]time.Duration{"leaves": 500 * time.Millisecond, "stays": 1800 * time.Millisecond} {
		t.Run(id, func(t *testing.T) {
			must(0, join(t, servers[0].URL(), id, (&runs{}).kind()).Leave(t.Context()))
			leader := must(stream(t, servers[0].URL(), msgstore.Mail).Consumer(t.Context(), wire.ClassicNaming.NodeConsumer(id))).CachedInfo().Cluster.Leader
			var others []*natstest.Server
			at := servers[0]
			for _, s := range servers {
				if s.Name() == leader {
					at = s
				} else {
					others = append(others, s)
				}
			}
			ran := make(chan struct{})
			q := join(t, at.URL(), id, handler.Kind{Handle: handle(func(context.Context, *handler.Message) error {
				for _, s := range others {
					s.Pause()
					time.AfterFunc(late, s.Resume)
				}
				close(ran)
				return nil
			})})
			send(t, q, msgstore.Node(id), "x")
			<-ran
			if id == "leaves" {
				must(0, q.Leave(t.Context()))
			}
			holds(t, at.URL(), msgstore.Mail, 0)
		})
	}
}
