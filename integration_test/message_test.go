package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// parcel is all that a user puts into a message.
type parcel struct {
	body        string // names it
	contentType string
	id, key     string
	header      nats.Header
}

func (p parcel) equal(o parcel) bool {
	return p.body == o.body && p.contentType == o.contentType && p.id == o.id && p.key == o.key && maps.EqualFunc(p.header, o.header, slices.Equal)
}

// inHeader returns a text as it arrives in a header.
func inHeader(text string) string {
	return strings.Trim(strings.NewReplacer("\r", " ", "\n", " ").Replace(text), " \t")
}

// A message arrives exactly as it was sent, even if it is delayed, fails and is replayed, or else Send rejects it. Only
// the content type is normalized. The texts consist of pieces that have a meaning to NATS or to this module.
func TestMessagesArriveAsTheyWereSent(t *testing.T) {
	pieces := []string{
		"", "", "", "a", "Z", "7", "-", "_", ".", " ", "\t", "\r", "\n", ":", ",", "/", "@", "*", ">", "\"", "%", "\x00", "\x7f", "\xff", "\u00a0", "é", "世",
		"Status", "503", "Description", "Nats-Msg-Id", "Nats-Schedule", "Nats-Schedule-Target", "nats-ttl", "Catga-Key", "content-type", "traceparent", "NATS/1.0 404",
	}
	random := rand.New(rand.NewPCG(1, 2))
	text := func(most int) (s string) {
		for range random.IntN(most + 1) {
			s += pieces[random.IntN(len(pieces))]
		}
		return s
	}

	w := newWorld(t)
	runs := make(chan parcel, 2000)
	n := w.join(t, "n", func(n *cluster.Node) {
		failed := make(chan map[string]bool, 1)
		failed <- map[string]bool{}
		n.HandleRaw("test.raw", func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			p := parcel{string(m.Body.Data), m.Body.ContentType, m.ID, m.Key, m.Header}
			before := <-failed
			again := before[p.body]
			before[p.body] = true
			failed <- before
			if !again {
				return cluster.Raw{}, cluster.Permanent(errors.New(p.body + p.id))
			}
			runs <- p
			return cluster.Raw{}, nil
		})
	})
	sent := map[string]parcel{}
	for i := range 400 {
		p := parcel{body: fmt.Sprint(i), id: text(2) + fmt.Sprint(i) + text(2), contentType: text(1), header: nats.Header{}}
		var to cluster.Target = cluster.Any()
		if i%4 == 0 {
			p.key = text(3)
			to = cluster.Key(p.key)
		}
		opts := []cluster.SendOption{cluster.ID(p.id)}
		for range random.IntN(3) {
			name, value := text(2), text(3)
			p.header[name] = append(p.header[name], value)
			opts = append(opts, cluster.Header(name, value))
		}
		if i%3 == 0 {
			opts = append(opts, cluster.After(time.Millisecond))
		}
		m := cluster.Raw{Name: "test.raw", ContentType: p.contentType, Data: []byte(p.body)}
		p.contentType = inHeader(p.contentType)
		err := n.Send(bounded(t), to, m, opts...)
		switch {
		case err != nil && !errors.Is(err, cluster.ErrNotDelivered):
			t.Errorf("%q: %v", p, err)
		case err == nil:
			sent[p.body] = p
			if i%3 != 0 && !errors.Is(n.Send(bounded(t), to, m, opts...), cluster.ErrDuplicate) {
				natstest.Violationf(t, "%q is stored twice", p)
			}
		}
	}
	if len(sent) < 50 || len(sent) > 350 {
		t.Errorf("%d of 400 are sent", len(sent))
	}
	for _, l := range deadLetters(t, n, "test.raw", len(sent)) {
		if p := sent[string(l.Message.Data)]; l.ID != p.id || l.Key != p.key {
			t.Errorf("%q is the dead letter %+v", p, l)
		}
		if err := n.DeadLetters().Replay(bounded(t), l.Seq); err != nil {
			t.Fatal(err)
		}
	}
	for range sent {
		got := receive(t, runs, "the next message")
		if want := sent[got.body]; len(got.header)+len(want.header) == 0 {
			got.header = want.header
		}
		if want := sent[got.body]; !got.equal(want) {
			t.Errorf("%q arrives as %q", want, got)
		}
	}
}

type pointed struct{ N int }

func (*pointed) Kind() string { return "test.pointed" }

// What is nil is refused, and what is a pointer is sent like its value.
func TestPointersAsMessages(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 10)
	n := w.join(t, "n", notes(got))
	for _, m := range []cluster.Message{nil, (*note)(nil), (*pointed)(nil), (*cluster.Raw)(nil)} {
		if err := n.Send(bounded(t), cluster.Any(), m); !errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("%#v: %v", m, err)
		}
	}
	if err := n.Send(bounded(t), nil, note{}); !errors.Is(err, cluster.ErrNoMember) {
		t.Error("no target:", err)
	}
	for _, m := range []cluster.Message{&note{"x"}, &cluster.Raw{Name: "test.note", Data: []byte(`{"Text":"x"}`)}} {
		if err := n.Send(bounded(t), cluster.Any(), m, nil); err != nil { // no option
			t.Error(err)
		}
		if m := receive(t, got, "the note"); m.Body.Text != "x" {
			t.Errorf("%+v", m.Body)
		}
	}
}

// Databases use the year 9999 for "never", and programs the longest duration.
func TestTimesThatNATSCannotCount(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		got := make(chan received, 100)
		n := join(cluster.Config{Node: "n"}, notes(got))
		at := func(year int) cluster.SendOption { return cluster.At(time.Date(year, 12, 31, 0, 0, 0, 0, time.UTC)) }
		for _, never := range []cluster.SendOption{at(2262), at(2300), at(9999), at(99999), cluster.After(math.MaxInt64)} {
			if err := n.Send(t.Context(), cluster.Any(), note{"never"}, never); err != nil {
				t.Error(err)
			}
		}
		now := []cluster.SendOption{at(-5000), at(0), at(1000), at(1500), at(1969), at(1999), cluster.At(time.Time{}), cluster.After(math.MinInt64)}
		for _, past := range now {
			if err := n.Send(t.Context(), cluster.Any(), note{"now"}, past); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Minute)
		if len(got) != len(now) {
			t.Errorf("%d messages have run, want %d", len(got), len(now))
		}
		for len(got) > 0 {
			if m := <-got; m.Body.Text != "now" {
				t.Error("a message has run that is for the far future")
			}
		}
	})
}

func TestNodeThatIsNeverForgotten(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		join := clustertest.New(t).Join
		n := join(cluster.Config{Node: "n"}, notes(make(chan received, 10)))
		away := join(cluster.Config{Node: "away", Forget: math.MaxInt64}, notes(make(chan received, 10)))
		sees(t, n, "the other node", online("away"))
		if err := away.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if _, ok := n.View().Member("away"); !ok {
			t.Error("it is forgotten after a minute")
		}
	})
}

// The largest message that a server takes fails with a long error. It becomes a dead letter and can be replayed. If the
// server takes only 8 KiB, there may be no room for the error.
func TestLargestMessages(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	for _, limit := range []int{8 << 10, 8 << 20} {
		srv, err := embedded.Start(bounded(t), embedded.Config{Addr: "127.0.0.1:0", MaxPayload: limit})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		w := worldOn(t, &ground{url: srv.ClientURL()})
		attempts := make(chan int, 10)
		var runs atomic.Int32
		n := w.join(t, strings.Repeat("n", 64), func(n *cluster.Node) {
			n.HandleRaw("test.raw", func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				attempts <- len(m.Body.Data) + len(m.Header.Get("X"))
				if runs.Add(1)%3 != 0 { // the first run and its retry
					panic(strings.Repeat("no luck ", 1000))
				}
				return cluster.Raw{}, nil
			}, cluster.Retry(cluster.RetryPolicy{Retries: 1, Min: time.Millisecond}))
		})
		for _, header := range []int{0, min(limit/2, 60_000)} {
			size := limit
			for ; ; size -= limit / 100 {
				err := n.Send(bounded(t), cluster.Any(), cluster.Raw{Name: "test.raw", Data: make([]byte, size-header)}, cluster.Header("X", strings.Repeat("x", header)))
				if err == nil {
					break
				}
				if !errors.Is(err, cluster.ErrTooLarge) || size < limit/2 {
					t.Fatalf("%d bytes: %v", size, err)
				}
			}
			l := deadLetters(t, n, "", 1)[0]
			if limit > 8<<10 && !strings.Contains(l.Reason, "no luck") || len(l.Message.Data) != size-header {
				t.Errorf("%d bytes became a dead letter of %d: %.100s", size-header, len(l.Message.Data), l.Reason)
			}
			if err := n.DeadLetters().Replay(bounded(t), l.Seq); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				if got := receive(t, attempts, "the message"); got != size {
					t.Errorf("%d of %d bytes arrive", got, size)
				}
			}
		}
	}
}

// All workers are gone for so long that nobody knows them.
func TestMessagesAreStoredWithoutWorkers(t *testing.T) {
	w := newWorld(t)
	before := w.join(t, "before", nil)
	worker := joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: "worker", Forget: time.Second}, notes(make(chan received, 10))))
	sees(t, before, "the worker", online("worker"))
	if err := worker.Leave(bounded(t)); err != nil {
		t.Fatal(err)
	}
	sees(t, before, "that it is forgotten", func(v cluster.View) bool { return len(v.Offline) == 0 })
	ms := make([]cluster.Message, 1000)
	for i := range ms {
		ms[i] = note{fmt.Sprint(i)}
	}
	for _, n := range []*cluster.Node{before, w.join(t, "after", nil)} {
		if err := n.SendBatch(bounded(t), cluster.Any(), ms); err != nil {
			t.Errorf("%s: %v", n.ID(), err)
		}
	}
}

// Only streams limit the size of headers.
func TestLargeHeaders(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 10)
	n := w.join(t, "n", notes(got))
	header := func(size int) cluster.HeaderOption { return cluster.Header("X", strings.Repeat("x", size)) }
	for _, c := range []struct {
		size int
		opts []cluster.SendOption
	}{{63 << 10, nil}, {63 << 10, []cluster.SendOption{cluster.After(time.Millisecond)}}, {500 << 10, []cluster.SendOption{cluster.AtMostOnce()}}} {
		if err := n.Send(bounded(t), cluster.To("n"), note{}, append(c.opts, header(c.size))...); err != nil {
			t.Fatal(err)
		}
		if m := receive(t, got, "the note"); len(m.Header.Get("X")) != c.size {
			t.Errorf("%d of %d bytes arrive", len(m.Header.Get("X")), c.size)
		}
	}
	if err := n.Send(bounded(t), cluster.Any(), note{}, header(64<<10)); !errors.Is(err, cluster.ErrTooLarge) || !errors.Is(err, cluster.ErrNotDelivered) {
		t.Error(err)
	}
}
