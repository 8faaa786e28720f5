package kvregistry_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

func TestMembersSeeWhatAMemberSays(t *testing.T) {
	m := natstest.Memory(t)
	a := newNode(t, m.Dial(t), kvregistry.Config{Node: "a"})
	b := newNode(t, m.Dial(t), kvregistry.Config{
		Node: "b", Endpoint: "10.0.0.7:80", Metadata: map[string]string{"zone": "x"}, Kinds: []string{"b", "a", "b"},
		Mail: "reroute", Anonymous: true,
	})
	for _, n := range []node{a, b} {
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	sees := func(what string, ok func(kvregistry.Member) bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := a.Wait(ctx, func(v kvregistry.View) bool { m, _ := v.Member("b"); return ok(m) }); err != nil {
			t.Fatalf("%s: %v, %+v", what, err, a.View())
		}
	}
	sees("joined", func(m kvregistry.Member) bool {
		return m.State == kvregistry.Online && m.Incarnation == b.Self().Incarnation && m.Token == b.Self().Token &&
			m.Endpoint == "10.0.0.7:80" && m.Metadata["zone"] == "x" && slices.Equal(m.Kinds, []string{"a", "b"}) &&
			m.Mail == "reroute" && m.Anonymous && time.Since(m.Started) < time.Minute && m.LastSeen.IsZero()
	})
	metadata := map[string]string{"zone": "y"}
	if err := b.SetMetadata(t.Context(), metadata); err != nil {
		t.Fatal(err)
	}
	if m, _ := b.View().Member("b"); !maps.Equal(m.Metadata, metadata) {
		t.Error("this node's view is behind:", m.Metadata)
	}
	sees("new metadata", func(m kvregistry.Member) bool { return maps.Equal(m.Metadata, metadata) })
	if err := b.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	sees("leaving", func(m kvregistry.Member) bool { return m.State == kvregistry.Leaving })
	if err := b.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	sees("left", func(m kvregistry.Member) bool {
		return m.State == kvregistry.Offline && m.Reason == kvregistry.ReasonLeft && time.Since(m.LastSeen) < time.Minute
	})
	if err := b.Err(); err != nil {
		t.Error(err)
	}
}

func TestCloseDeregisters(t *testing.T) {
	m := natstest.Memory(t)
	a, b := joinMemory(t, m, "a"), joinMemory(t, m, "b")
	await(t, "a sees b", allSee([]node{a}, "b", "online"))
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	await(t, "a sees that b has left", allSee([]node{a}, "b", "left"))
}

// A node whose Leave got no answer can still say that it leaves.
func TestLeaveThatFailed(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	a := join(t, server.URL(), "a")
	for id, end := range map[string]func(node) error{
		"leaves": func(n node) error { return n.Leave(t.Context()) },
		"closes": func(n node) error { return n.Close() },
	} {
		n := join(t, server.URL(), id)
		await(t, "a sees it", allSee([]node{a}, id, "online"))
		server.Pause()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if err := n.Leave(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", id, err)
		}
		cancel()
		server.Resume()
		if err := end(n); err != nil {
			t.Errorf("%s: %v", id, err)
		}
		await(t, "a sees that it is gone", allSee([]node{a}, id, "left", "crashed", "hung"))
		if is := a.state(id); is != "left" {
			t.Errorf("%s: %s", id, is)
		}
	}
}

// joinMemory joins over an in-process connection.
func joinMemory(t *testing.T, m *natstest.Mem, id string) node {
	t.Helper()
	n := newNode(t, m.Dial(t), kvregistry.Config{Node: id})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestObserver(t *testing.T) {
	m := natstest.Memory(t)
	o := newNode(t, m.Dial(t), kvregistry.Config{})
	if err := o.Join(t.Context()); err == nil {
		t.Error("joined without an id")
	}
	if err := o.Observe(t.Context()); err != nil {
		t.Fatal(err)
	}
	a := joinMemory(t, m, "a")
	await(t, "the observer sees a", allSee([]node{o}, "a", "online"))
	if members := a.View().Members; len(members) != 1 {
		t.Errorf("an observer is seen: %+v", members)
	}
	if err := o.SetMetadata(t.Context(), nil); !errors.Is(err, kvregistry.ErrNotJoined) {
		t.Error(err)
	}
	if s := o.Status(); !s.Ready || s.State != "" || s.Incarnation != 0 || s.Evicted {
		t.Errorf("%+v", s)
	}
	if err := errors.Join(o.Check(t.Context()), o.Leave(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestWatch(t *testing.T) {
	m := natstest.Memory(t)
	a, b := joinMemory(t, m, "a"), joinMemory(t, m, "b")
	await(t, "a sees b", allSee([]node{a}, "b", "online"))
	var got []string
	for e := range a.Watch(t.Context()) {
		switch got = append(got, e.String()); len(got) {
		case 3:
			if err := b.Drain(t.Context()); err != nil {
				t.Fatal(err)
			}
		case 4:
			if err := b.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if e.Kind == kvregistry.Left {
			break
		}
	}
	if all := strings.Join(got, ", "); all != "Joined a, Joined b, Synced, Updated b, Left b" {
		t.Error(all)
	}
}

// A watcher that is slow holds up nobody and gets the latest state.
func TestSlowWatcher(t *testing.T) {
	m := natstest.Memory(t)
	a, b := joinMemory(t, m, "a"), joinMemory(t, m, "b")
	await(t, "a sees b", allSee([]node{a}, "b", "online"))
	updates := 0
	for e := range a.Watch(t.Context()) {
		if e.Kind == kvregistry.Synced {
			for i := range 20 {
				if err := b.SetMetadata(t.Context(), map[string]string{"step": strconv.Itoa(i)}); err != nil {
					t.Fatal(err)
				}
			}
			await(t, "a sees the last step", func() bool { m, _ := a.View().Member("b"); return m.Metadata["step"] == "19" })
		}
		if e.Kind == kvregistry.Updated {
			if updates++; e.Member.Metadata["step"] == "19" {
				break
			}
		}
	}
	if updates != 1 {
		t.Errorf("%d updates", updates)
	}
}

func TestOneOfManyGetsTheName(t *testing.T) {
	m := natstest.Memory(t)
	results := make(chan error)
	for range 5 {
		n := newNode(t, m.Dial(t), kvregistry.Config{Node: "a"})
		go func() { results <- n.Join(t.Context()) }()
	}
	joined := 0
	for range 5 {
		if err := <-results; err == nil {
			joined++
		} else if !errors.Is(err, kvregistry.ErrNodeTaken) {
			t.Error(err)
		}
	}
	if joined != 1 {
		t.Errorf("%d have the name", joined)
	}
}

// Prepare is called before others see the node, and Changed before View has the change.
func TestHooks(t *testing.T) {
	m := natstest.Memory(t)
	a := joinMemory(t, m, "a")
	refused := errors.New("refused")
	err := refused
	var token string
	var b node
	told := make(chan kvregistry.Event, 100)
	b = newNode(t, m.Dial(t), kvregistry.Config{
		Node: "b",
		Prepare: func(_ context.Context, name string) error {
			if token = name; a.state("b") != "" {
				t.Error("others see b")
			}
			return err
		},
		Changed: func(v kvregistry.View, events []kvregistry.Event) {
			if b.View().Revision >= v.Revision && len(events) > 0 {
				t.Error("the view was there before")
			}
			for _, e := range events {
				told <- e
			}
		},
	})
	if err := b.Join(t.Context()); !errors.Is(err, refused) || !strings.HasPrefix(err.Error(), "join: ") {
		t.Fatal(err)
	}
	if err = nil; b.Join(t.Context()) != nil {
		t.Fatal("not again")
	}
	if b.Self().Token != token {
		t.Errorf("token %s, prepared for %s", b.Self().Token, token)
	}
	if first, second := <-told, <-told; first.String()+second.String() != "Joined aJoined b" {
		t.Error(first, second)
	}
}

// A node that was marked as dead registers again. NATS takes the record late, after Prepare has failed meanwhile: others see
// the node, so it must get ready.
func TestNodeIsReadyAfterALateWrite(t *testing.T) {
	t.Parallel()
	m := natstest.Memory(t)
	nc := m.Dial(t)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	kv := func() jetstream.KeyValue {
		kv, err := js.KeyValue(t.Context(), "catga_test")
		if err != nil {
			t.Fatal(err)
		}
		return kv
	}
	store := func(change map[string]any) {
		record := map[string]any{}
		old, err := kv().Get(t.Context(), "node.b")
		if err == nil {
			err = json.Unmarshal(old.Value(), &record)
		}
		maps.Copy(record, change)
		data, _ := json.Marshal(record) // it was JSON
		_, failed := kv().Put(t.Context(), "node.b", data)
		if err := errors.Join(err, failed); err != nil {
			t.Error(err)
		}
	}
	calls := make(chan string, 10)
	n := 0
	b := newNode(t, nc, kvregistry.Config{Node: "b", Prepare: func(_ context.Context, token string) error {
		defer func() { calls <- token }()
		if n++; n != 2 {
			return nil
		}
		store(map[string]any{"token": token, "state": "alive"})
		return errors.New("no answer from NATS")
	}})
	if err := b.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-calls
	store(map[string]any{"state": "lost"})
	token := <-calls
	if err := b.SetMetadata(t.Context(), map[string]string{"a": "b"}); err != nil {
		t.Fatal(err)
	}
	select {
	case again := <-calls:
		if again != token || b.Self().Token != token {
			t.Errorf("prepared for %s and %s, and the node is %s", token, again, b.Self().Token)
		}
	default:
		t.Error("others see the node, and it is not ready")
	}
}

func TestErrors(t *testing.T) {
	m := natstest.Memory(t)
	a, b := joinMemory(t, m, "a"), joinMemory(t, m, "b")
	if err := a.Join(t.Context()); !errors.Is(err, kvregistry.ErrJoined) {
		t.Error(err)
	}
	if err := a.SetMetadata(t.Context(), map[string]string{"x": "caf\xe9"}); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("%v", err)
	}
	if err := a.SetMetadata(t.Context(), map[string]string{"x": strings.Repeat("x", kvregistry.MaxMetadata)}); !errors.Is(err, kvregistry.ErrTooLarge) {
		t.Error(err)
	}
	if err := newNode(t, a.nc, kvregistry.Config{Node: "c"}).Drain(t.Context()); !errors.Is(err, kvregistry.ErrNotJoined) {
		t.Error(err)
	}
	waiting := make(chan error)
	go func() { waiting <- b.Wait(t.Context(), func(kvregistry.View) bool { return false }) }()
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if err := <-waiting; !errors.Is(err, kvregistry.ErrClosed) {
		t.Error("wait:", err)
	}
	if <-b.Done(); b.Err() != nil {
		t.Error("closed:", b.Err())
	}
	if err := b.Join(t.Context()); !errors.Is(err, kvregistry.ErrClosed) {
		t.Error(err)
	}
	a.nc.Close()
	if <-a.Done(); !errors.Is(a.Err(), kvregistry.ErrConnectionClosed) {
		t.Error(a.Err())
	}
	if err := a.SetMetadata(t.Context(), nil); !errors.Is(err, kvregistry.ErrConnectionClosed) {
		t.Error("set metadata:", err)
	}
	if _, err := kvregistry.New(nil, kvregistry.Config{Cluster: "a b", Node: "*", Kinds: []string{"."}, Replicas: 9, Forget: 1}); err == nil ||
		strings.Count(err.Error(), "\n") != 5 {
		t.Errorf("not all problems: %v", err)
	}
}

func TestJoinAgain(t *testing.T) {
	server := natstest.Start(t)
	n := newNode(t, natstest.Dial(t, server.URL(), nats.ReconnectBufSize(-1)), kvregistry.Config{Node: "a"})
	server.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := n.Join(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	server.Restart(t)
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestSetupIsChecked(t *testing.T) {
	server := natstest.Start(t, natstest.ConfigText(`
		accounts {
			A { jetstream: enabled, users: [
				{ user: a, password: p }
				{ user: less, password: p, permissions: { publish: { deny: ["$KV.catga_test.node.*"] } } }
			] }
			NONE { users: [ { user: none, password: p } ] }
			LIMITED { jetstream { max_file: 200M, max_bytes_required: true }, users: [ { user: limited, password: p } ] }
			SYS { users: [ { user: sys, password: p } ] }
		}
		system_account: SYS`))
	for _, c := range []struct {
		user      string
		mustExist bool
		want      error
	}{
		{"a", true, kvregistry.ErrMissing},
		{"a", false, nil},
		{"less", false, kvregistry.ErrDenied},
		{"none", false, kvregistry.ErrNoJetStream},
		{"limited", false, nil},
	} {
		n := newNode(t, natstest.Dial(t, server.URL(), nats.UserInfo(c.user, "p")), kvregistry.Config{Node: "n", NoProvision: c.mustExist})
		if err := n.Join(t.Context()); !errors.Is(err, c.want) {
			t.Errorf("%s, NoProvision %v: %v, want %v", c.user, c.mustExist, err, c.want)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}
}
