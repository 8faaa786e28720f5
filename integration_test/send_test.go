package integration_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// received is a note and the node that handled it.
type received struct {
	node string
	*cluster.Msg[note]
}

// notes registers a handler that passes notes on.
func notes(to chan<- received, opts ...cluster.HandleOption) func(*cluster.Node) {
	return func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
			to <- received{n.ID(), m}
			return nil
		}, opts...)
	}
}

// collect returns "<node> <text>" of the next count notes, sorted.
func collect(t *testing.T, from <-chan received, count int) (got []string) {
	t.Helper()
	for range count {
		m := receive(t, from, fmt.Sprintf("%d notes after %q", count, got))
		got = append(got, m.node+" "+m.Body.Text)
	}
	slices.Sort(got)
	return got
}

func metadata(key, value string) map[string]string { return map[string]string{key: value} }

func TestSendReachesItsTargets(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	zone := func(id, zone string) *cluster.Node {
		return joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: id, Metadata: metadata("zone", zone)}, notes(got)))
	}
	a := zone("a", "1")
	zone("b", "1")
	zone("c", "2")
	w.join(t, "deaf", nil) // it handles nothing, so nothing waits for it
	observer := w.observe(t)
	sees(t, a, "all", online("a", "b", "c", "deaf"))
	one := []string{"a b c"}
	for i, c := range []struct {
		to   cluster.Target
		want []string // one entry for each run: the nodes that may do it
	}{
		{cluster.To("b"), []string{"b"}},
		{cluster.Any(), one},
		{cluster.Any(cluster.Where("zone=2")), []string{"c"}},
		{cluster.All(), []string{"a", "b", "c"}},
		{cluster.All(cluster.Where("zone in (1,3)")), []string{"a", "b"}},
		{cluster.All(cluster.Where("zone"), cluster.Where("zone!=1")), []string{"c"}},
		{cluster.Nodes("a", "c"), []string{"a", "c"}},
	} {
		for _, from := range []*cluster.Node{a, observer} {
			for _, opts := range [][]cluster.SendOption{nil, {cluster.AtMostOnce()}} {
				text := fmt.Sprintf("%d from %s, %d options", i, from.ID(), len(opts))
				if err := from.Send(bounded(t), c.to, note{text}, opts...); err != nil {
					t.Fatalf("%s: %v", text, err)
				}
				for i, line := range collect(t, got, len(c.want)) {
					node, what, _ := strings.Cut(line, " ")
					if !strings.Contains(c.want[i], node) || what != text {
						t.Errorf("%q is handled by %s as %q, want it at %q", text, node, what, c.want)
					}
				}
			}
		}
	}
	if err := a.Send(bounded(t), cluster.Others(), note{"others"}); err != nil {
		t.Fatal(err)
	}
	if got, want := collect(t, got, 2), []string{"b others", "c others"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}

	// What a handler knows of a message.
	begin := time.Now()
	if err := a.Send(bounded(t), cluster.To("b"), note{"last"}, cluster.ID("order/7"), cluster.Header("Colour", "red")); err != nil {
		t.Fatal(err)
	}
	m := receive(t, got, "the last note")
	if m.Body.Text != "last" || m.ID != "order/7" || m.From != "a" || m.Attempt != 1 || m.Header.Get("Colour") != "red" || m.Sent.Sub(begin).Abs() > time.Minute {
		t.Errorf("%+v", m.Msg)
	}
	if len(got) > 0 {
		t.Errorf("%d notes too many, one is %+v", len(got), <-got)
	}
	noDeadLetters(t, a)
}

// TestWhatNobodyHandlesIsRefused: an error that says so means that nothing is stored.
// Who hears of new metadata can send to the nodes that have it, even if they hear of it themselves a moment later.
func TestNewMetadataCountsAtOnce(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	sender, n := w.join(t, "sender", nil), w.join(t, "n", notes(got))
	next, stop := iter.Pull(sender.Watch(bounded(t)))
	defer stop()
	for i := range 50 {
		v := fmt.Sprint(i)
		var setting sync.WaitGroup
		setting.Go(func() {
			if err := n.SetMetadata(bounded(t), metadata("v", v)); err != nil {
				t.Error(err)
			}
		})
		for ev, ok := next(); ev.Member.Metadata["v"] != v; ev, ok = next() {
			if !ok {
				t.Fatal("the sender has not heard of it")
			}
		}
		if err := sender.Send(bounded(t), cluster.All(cluster.Where("v = "+v)), note{v}); err != nil {
			t.Fatal(err)
		}
		if m := receive(t, got, "the message to "+v); m.Body.Text != v {
			natstest.Violationf(t, "%s instead of %s", m.Body.Text, v)
		}
		setting.Wait()
	}
}

func TestWhatNobodyHandlesIsRefused(t *testing.T) {
	w := newWorld(t)
	n := w.join(t, "n", func(n *cluster.Node) { handlers["test.note"](n, func(said) {}) })
	left := w.join(t, "left", func(n *cluster.Node) { handlers["test.note"](n, func(said) {}) })
	if err := left.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	sees(t, n, "that a node left", offline("left", cluster.ReasonLeft))
	before := w.stored(t)
	nobody := cluster.Where("zone=moon")
	for what, c := range map[string]struct {
		to     cluster.Target
		m      cluster.Message
		opts   []cluster.SendOption
		reason error // nil: any
	}{
		"a node that never was":         {cluster.To("nobody"), note{}, nil, cluster.ErrNoMember},
		"a node that left":              {cluster.To("left"), note{}, nil, cluster.ErrNoMember},
		"one of several never was":      {cluster.Nodes("n", "nobody"), note{}, nil, cluster.ErrNoMember},
		"the node does not handle it":   {cluster.To("n"), slow{}, nil, cluster.ErrNoHandler},
		"nobody handles it":             {cluster.Any(), slow{}, nil, cluster.ErrNoHandler},
		"nobody handles it now":         {cluster.Any(), slow{}, []cluster.SendOption{cluster.AtMostOnce()}, cluster.ErrNoHandler},
		"the selector chooses nobody":   {cluster.Any(nobody), note{}, nil, cluster.ErrNoMember},
		"the selector is broken":        {cluster.Any(cluster.Where("zone in a")), note{}, nil, cluster.ErrSelector},
		"the selector of all is broken": {cluster.All(cluster.Where("=")), note{}, nil, cluster.ErrSelector},
		"it is too large":               {cluster.To("n"), note{strings.Repeat("x", 2<<20)}, nil, cluster.ErrTooLarge},
		"the kind is no name":           {cluster.Any(), cluster.Raw{Name: "not a kind"}, nil, nil},
		"the header says what it is":    {cluster.To("n"), note{}, []cluster.SendOption{cluster.Header("Content-Type", "text/html")}, nil},
		"the header's name has a space": {cluster.To("n"), note{}, []cluster.SendOption{cluster.Header("tenant id", "1")}, nil},
		"the ID ends with a space":      {cluster.To("n"), note{}, []cluster.SendOption{cluster.ID("1 ")}, nil},
		"the ID has two lines":          {cluster.To("n"), note{}, []cluster.SendOption{cluster.ID("1\n2")}, nil},
		"the header is the protocol's":  {cluster.To("n"), note{}, []cluster.SendOption{cluster.Header("Nats-Msg-Id", "1")}, nil},
		"now, but later":                {cluster.To("n"), note{}, []cluster.SendOption{cluster.AtMostOnce(), cluster.After(time.Hour)}, nil},
	} {
		err := n.Send(bounded(t), c.to, c.m, c.opts...)
		if !errors.Is(err, cluster.ErrNotDelivered) || c.reason != nil && !errors.Is(err, c.reason) {
			t.Errorf("%s: send: %v, want %v", what, err, c.reason)
		}
		if to, ok := c.to.(cluster.One); ok && c.opts == nil && !errors.Is(c.reason, cluster.ErrTooLarge) {
			raw := cluster.Raw{Name: c.m.Kind(), Data: []byte("{}")}
			if _, err := n.CallRaw(bounded(t), to, raw); !errors.Is(err, cluster.ErrNotDelivered) || c.reason != nil && !errors.Is(err, c.reason) {
				t.Errorf("%s: call: %v, want %v", what, err, c.reason)
			}
		}
	}
	if after := w.stored(t); after != before {
		t.Errorf("%d messages are stored", after-before)
	}
}

func TestSameIDIsStoredOnce(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	a, b := w.join(t, "a", notes(got)), w.join(t, "b", notes(got))
	sees(t, a, "b", online("b"))
	if err := a.Send(bounded(t), cluster.Any(), note{"1"}, cluster.ID("order/7")); err != nil {
		t.Fatal(err)
	}
	if err := b.Send(bounded(t), cluster.Any(), note{"2"}, cluster.ID("order/7")); !errors.Is(err, cluster.ErrDuplicate) {
		t.Fatal("another node repeats it:", err)
	}
	if err := b.Send(bounded(t), cluster.Any(), note{"2"}, cluster.Unique("order/7")); err != nil {
		t.Fatal("another node repeats it, and does not mind:", err)
	}
	for _, opt := range []cluster.SendOption{cluster.ID("import"), cluster.Unique("import")} { // the second time, nothing is stored
		if err := a.SendBatch(bounded(t), cluster.Topic("notes"), []cluster.Message{note{"a"}, note{"b"}}, opt); err != nil {
			t.Fatal("a batch:", err)
		}
	}
	// Another target is another message.
	if err := a.Send(bounded(t), cluster.To("a"), note{"3"}, cluster.ID("order/7")); err != nil {
		t.Fatal(err)
	}
	var texts []string
	for range 2 {
		m := receive(t, got, "the message")
		texts = append(texts, m.Body.Text)
		if m.ID != "order/7" || m.From != "a" {
			t.Errorf("%+v", m.Msg)
		}
	}
	slices.Sort(texts)
	if want := []string{"1", "3"}; !slices.Equal(texts, want) {
		t.Errorf("%q, want %q", texts, want)
	}

	// A selector chooses another node each time, and is the same target.
	w.join(t, "c", notes(got))
	sees(t, a, "c", online("c"))
	matching := cluster.Any(cluster.Where("!canary"))
	if err := a.Send(bounded(t), matching, note{"4"}, cluster.ID("order/8")); err != nil {
		t.Fatal(err)
	}
	if err := a.Send(bounded(t), matching, note{"5"}, cluster.ID("order/8")); !errors.Is(err, cluster.ErrDuplicate) {
		t.Error("a selector, again:", err)
	}
	if m := receive(t, got, "the message"); m.Body.Text != "4" {
		t.Errorf("%+v", m.Msg)
	}
	for _, text := range []string{"6", "7"} {
		if err := a.Send(bounded(t), matching, note{text}, cluster.ID("order/9"), cluster.After(time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if m := receive(t, got, "the delayed message"); m.Body.Text != "7" {
		t.Errorf("%s was replaced", m.Body.Text)
	}
}

// All messages but the first one wait for their turn. With one place, they run in the order in which they were sent.
func TestOneHandlerRunsMessagesInOrder(t *testing.T) {
	w := newWorld(t)
	const size = 300
	got, sent := make(chan string, size), make(chan bool)
	n := w.join(t, "n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
			if m.Body.Text == "0" {
				<-sent
			}
			got <- m.Body.Text
			return nil
		}, cluster.Concurrency(1))
	})
	for name, send := range map[string]func(note) error{
		"to all":                func(m note) error { return n.Broadcast(bounded(t), m) },
		"to a node":             func(m note) error { return n.Send(bounded(t), cluster.To("n"), m) },
		"to any":                func(m note) error { return n.Send(bounded(t), cluster.Any(), m) },
		"to all, not stored":    func(m note) error { return n.Broadcast(bounded(t), m, cluster.AtMostOnce()) },
		"to a node, not stored": func(m note) error { return n.Send(bounded(t), cluster.To("n"), m, cluster.AtMostOnce()) },
	} {
		for i := range size {
			if err := send(note{fmt.Sprint(i)}); err != nil {
				t.Fatal(name, err)
			}
		}
		sent <- true
		for i := range size {
			if text := receive(t, got, name); text != fmt.Sprint(i) {
				t.Fatalf("%s: %s is number %d", name, text, i)
			}
		}
	}
}

func TestBatch(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 1000)
	n := w.join(t, "n", notes(got, cluster.Concurrency(1)))
	const size = 200
	batch := make([]cluster.Message, size)
	for i := range batch {
		batch[i] = note{fmt.Sprint(i)}
	}
	if err := n.SendBatch(bounded(t), cluster.Any(), batch[:size/2], cluster.ID("import")); err != nil {
		t.Fatal(err)
	}
	// The repeat stores what is missing.
	err := n.SendBatch(bounded(t), cluster.Any(), batch, cluster.ID("import"))
	var some *cluster.BatchError
	if err != nil && (!errors.As(err, &some) || !errors.Is(err, cluster.ErrDuplicate)) {
		t.Fatal(err)
	}
	// One handler at a time runs them in order.
	for i := range batch {
		if m := receive(t, got, "the next of the batch"); m.Body.Text != fmt.Sprint(i) {
			t.Fatalf("%s is number %d", m.Body.Text, i)
		}
	}
	if err := n.SendBatch(bounded(t), cluster.Any(), batch, cluster.ID("import")); !errors.Is(err, cluster.ErrDuplicate) {
		t.Error("all of it again:", err)
	}
	// One message that cannot be sent, and nothing is sent.
	batch[1] = note{strings.Repeat("x", 2<<20)}
	if err := n.SendBatch(bounded(t), cluster.Any(), batch); !errors.Is(err, cluster.ErrNotDelivered) || !errors.Is(err, cluster.ErrTooLarge) {
		t.Error(err)
	}
	if err := n.Send(bounded(t), cluster.Any(), note{"end"}); err != nil {
		t.Fatal(err)
	}
	if m := receive(t, got, "the end"); m.Body.Text != "end" {
		natstest.Violationf(t, "handled too much: %q", m.Body.Text)
	}
}
