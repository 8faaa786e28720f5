package recovery_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/limiter"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
	"github.com/catga/catga-go/routing/internal/recovery"
)

// view is the members as a test says they are.
type view struct {
	mu    sync.Mutex
	all   map[string]members.Member
	stale bool
	now   *members.View
}

func newView() *view {
	var none *members.View
	return &view{all: map[string]members.Member{}, now: none.Next(nil, true)}
}

func (v *view) View() *members.View {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.now
}

func (v *view) change(f func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f()
	before := v.now
	v.now = before.Next(slices.Collect(maps.Values(v.all)), !v.stale)
	close(before.Superseded)
}

func (v *view) set(m members.Member) { v.change(func() { v.all[m.ID] = m }) }

func (v *view) forget(id string) { v.change(func() { delete(v.all, id) }) }

func (v *view) setStale(stale bool) { v.change(func() { v.stale = stale }) }

// cluster is a NATS server, the view of the members, and what their handlers have run.
type cluster struct {
	*view
	dial func() *nats.Conn

	mu  sync.Mutex
	ran map[string][]string // nodes, by the id of the message
}

// inMemory starts a NATS server in this process.
func inMemory(t testing.TB) *cluster {
	server := natstest.Memory(t)
	return &cluster{view: newView(), dial: func() *nats.Conn { return server.Dial(t) }, ran: map[string][]string{}}
}

type node struct {
	*queue.Queue
	nc       *nats.Conn
	recovery *recovery.Recovery
	member   members.Member
}

// join starts a node that handles the kinds. Messages whose id begins with "slow" run until the
// node is closed.
func (c *cluster) join(t testing.TB, id string, mail kvregistry.MailPolicy, kinds ...string) *node {
	t.Helper()
	runners := map[string]*handler.Runner{}
	for _, kind := range kinds {
		runners[kind] = handler.New(handler.Kind{Name: kind, Handle: func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
			c.mu.Lock()
			c.ran[m.ID] = append(c.ran[m.ID], id)
			c.mu.Unlock()
			if strings.HasPrefix(m.ID, "slow") {
				<-ctx.Done()
			}
			return handler.Answer{}, ctx.Err()
		}})
	}
	nc := c.dial()
	s, err := msgstore.Open(t.Context(), nc, msgstore.Config{
		Cluster: "test", Node: id, Choose: c.choose,
		Streams: provision.Options{MaxBytes: 64 << 20},
	})
	if err != nil {
		t.Fatal(err)
	}
	token := rand.Text()
	q := newQueue(s, queue.Config{Kinds: runners, Mail: mail, Incarnation: func() string { return token }})
	if err := q.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	n := &node{Queue: q, nc: nc, member: members.Member{Member: kvregistry.Member{ID: id, Token: token, Kinds: kinds, Mail: mail}}}
	c.set(n.member)
	if err := q.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.recovery = recovery.Start(id, q, c.View, slog.New(slog.NewTextHandler(t.Output(), nil)))
	t.Cleanup(func() {
		n.recovery.Close()
		_ = q.Close()
	})
	return n
}

// crash ends the connection of a node, so that it can neither ack nor give back anything.
func (c *cluster) crash(n *node) {
	n.nc.Close()
	n.recovery.Close()
}

// end says that the node has left or is lost.
func (c *cluster) end(n *node, state members.State) {
	n.member.State = state
	c.set(n.member)
}

// choose is a selector that names nodes.
func (c *cluster) choose(_ string, h nats.Header) (string, bool) {
	c.view.mu.Lock()
	defer c.view.mu.Unlock()
	for id := range strings.FieldsSeq(h.Get("Catga-Select")) {
		if m, ok := c.all[id]; ok && m.State == members.Alive {
			return id, true
		}
	}
	return "", false
}

// await waits until handlers have begun to run a message at exactly these nodes, in this order.
func (c *cluster) await(t testing.TB, id string, nodes ...string) {
	t.Helper()
	var got []string
	defer func() {
		if t.Failed() {
			t.Logf("%q ran at %q", id, got)
		}
	}()
	natstest.Eventually(t, fmt.Sprintf("%q ran at %q", id, nodes), func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		got = slices.Clone(c.ran[id])
		return slices.Equal(got, nodes)
	})
}

// dead returns the ids of the dead letters, sorted.
func (c *cluster) dead(t testing.TB, at *node) (ids []string) {
	t.Helper()
	for l, err := range at.DeadLetters().List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, l.ID)
	}
	slices.Sort(ids)
	return ids
}

func send(t testing.TB, n *node, to msgstore.Target, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if err := n.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: id}); err != nil {
			t.Fatal(err)
		}
	}
}

// newQueue returns a queue whose kinds need no permits, in a cluster that has forgotten every other node.
func newQueue(s *msgstore.Store, c queue.Config) *queue.Queue {
	c.Limiter = &limiter.Limiter{}
	c.Records = noRecords{}
	return queue.New(s, c)
}

type noRecords struct{}

func (noRecords) ListRecords(context.Context) (map[string]kvregistry.Record, error) { return nil, nil }

func (noRecords) ReadRecord(context.Context, string) (kvregistry.Record, error) {
	return kvregistry.Record{}, nil
}
