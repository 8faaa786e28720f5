package keys

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// fill stores messages until not even an empty one has room. It returns how many.
func (n *node) fill(t testing.TB, keys []string) int {
	t.Helper()
	stored := 0
	for size := 50_000; size > 0; {
		key := keys[stored%len(keys)]
		err := n.Queue.Send(t.Context(), msgstore.Message{
			To: msgstore.Key(key), Kind: "k", ID: fmt.Sprint("fill-", stored), Data: []byte(strings.Repeat("x", size)),
			Header: nats.Header{msgstore.HeaderKey: {key}, msgstore.HeaderKind: {"k"}},
		})
		switch {
		case errors.Is(err, outcome.ErrFull):
			size /= 2
		case err != nil:
			t.Fatal(err)
		default:
			stored++
		}
	}
	return stored
}

// runs counts how often each message has run.
type runs struct {
	mu sync.Mutex
	n  map[string]int
}

func (r *runs) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == nil {
		r.n = map[string]int{}
	}
	r.n[id]++
}

func (r *runs) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.n)
}

func (r *runs) twice() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, n := range r.n {
		if n > 1 {
			ids = append(ids, id)
		}
	}
	return ids
}

// While one message runs for long, what is done fills the stream. It is removed, and the progress has room again.
func TestFullStreamGetsRoom(t *testing.T) {
	l := newLab(t)
	l.options.MaxBytes = 1 << 20
	var ran runs
	end := make(chan struct{})
	defer close(end)
	n := l.join(t, "n", func(_ context.Context, m *handler.Message) error {
		ran.add(m.ID)
		if m.ID == "slow" {
			<-end
		}
		return nil
	})
	keys := keysOf(3, 10)
	n.send(t, keys[0], "slow")
	natstest.Eventually(t, "the slow one runs", func() bool { return ran.len() == 1 })
	stored := n.fill(t, keys[1:])
	natstest.Eventually(t, "the others are done", func() bool { return ran.len() == stored+1 })
	natstest.Eventually(t, "the progress is written", func() bool {
		stored, _, err := n.progressOf(t, 3)
		return err == nil && len(stored.Open) == 1
	})
}

// The only node leaves when the stream is full, and comes back. Nothing crashed, so nothing runs twice.
func TestLeaveWithAFullStream(t *testing.T) {
	l := newLab(t)
	l.options.MaxBytes = 1 << 20
	var ran runs
	end := make(chan struct{})
	handle := func(_ context.Context, m *handler.Message) error {
		ran.add(m.ID)
		if m.ID == "slow" {
			<-end
		}
		return nil
	}
	n := l.join(t, "n", handle)
	keys := keysOf(3, 10)
	n.send(t, keys[0], "slow")
	natstest.Eventually(t, "the slow one runs", func() bool { return ran.len() == 1 })
	stored := n.fill(t, keys[1:])
	natstest.Eventually(t, "the others are done", func() bool { return ran.len() == stored+1 })
	n.end(members.Leaving)
	n.Close()
	close(end)
	if err := errors.Join(n.server.Drain(t.Context()), n.server.Unsubscribe(t.Context())); err != nil {
		t.Error(err)
	}
	if err := n.FlushCheckpoints(t.Context()); err != nil {
		t.Error(err)
	}
	n.end(members.Left)
	n = l.join(t, "n", handle)
	natstest.Eventually(t, "all are done", func() bool {
		p, _, err := n.progressOf(t, 3)
		return err == nil && !p.Ended && len(p.Open) == 0
	})
	if twice := ran.twice(); twice != nil {
		natstest.Violationf(t, "%d of %d messages have run twice", len(twice), stored)
	}
}

// Other programs have filled the account. A new dispatcher cannot store that it has begun, and begins nevertheless.
func TestTakeoverInAFullAccount(t *testing.T) {
	l := newLab(t)
	ran := make(chan string, 1)
	handle := func(_ context.Context, m *handler.Message) error {
		ran <- m.ID
		return nil
	}
	a := l.join(t, "a", handle)
	a.runner.Pause()
	a.send(t, keysOf(3, 1)[0], "1")
	full := natstest.MemoryOnly()
	limits := full[""]
	limits.MaxMemory = 1
	full[""] = limits
	if err := l.Server.GlobalAccount().UpdateJetStreamLimits(full); err != nil {
		t.Fatal(err)
	}
	l.join(t, l.next(3), handle)
	a.end(members.Leaving)
	a.Close()
	a.end(members.Left)
	receive(t, ran)
}
