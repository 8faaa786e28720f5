package msgstore_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func open(t testing.TB, url string, c msgstore.Config) *msgstore.Store {
	t.Helper()
	c.Cluster = "test"
	s, err := msgstore.Open(t.Context(), natstest.Dial(t, url), c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNoProvision(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	c := msgstore.Config{Cluster: "test", Node: "a", Streams: provision.Options{NoProvision: true}}
	if _, err := msgstore.Open(t.Context(), natstest.Dial(t, url), c); !errors.Is(err, natsio.ErrMissing) {
		t.Errorf("%v", err)
	}
	open(t, url, msgstore.Config{Node: "b"})
	open(t, url, c)
}

func TestTooLarge(t *testing.T) {
	t.Parallel()
	q := open(t, natstest.Start(t).URL(), msgstore.Config{Node: "a"})
	ms := []msgstore.Message{{To: msgstore.Any, Kind: "k", Data: make([]byte, 2<<20)}, {To: msgstore.Any, Kind: "k"}}
	errs := append(q.SendBatch(t.Context(), ms), q.Send(t.Context(), ms[0]))
	for i, want := range []bool{true, false, true} {
		if got := errors.Is(errs[i], outcome.ErrTooLarge) && errors.Is(errs[i], outcome.ErrNotDelivered); got != want {
			t.Errorf("%d: %v", i, errs[i])
		}
	}
}

// Every verb ends soon after its ctx, also if the server does not answer, and says what it knows.
func TestCancelledContext(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	q := open(t, server.URL(), msgstore.Config{Node: "a"})
	m := msgstore.Message{To: msgstore.Any, Kind: "k"}
	late := m
	late.After = time.Hour
	verbs := map[string]func(context.Context) error{
		"send":         func(ctx context.Context) error { return q.Send(ctx, m) },
		"send later":   func(ctx context.Context) error { return q.Send(ctx, late) },
		"send a batch": func(ctx context.Context) error { return errors.Join(q.SendBatch(ctx, []msgstore.Message{m, late})...) },
		"a large batch": func(ctx context.Context) error {
			return errors.Join(q.SendBatch(ctx, make([]msgstore.Message, 100))...)
		},
		"cancel": func(ctx context.Context) error { return q.Cancel(ctx, "x") },
	}
	server.Pause()
	defer server.Resume()
	for name, verb := range verbs {
		for _, wait := range []time.Duration{0, 100 * time.Millisecond} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(wait, cancel)
			if wait == 0 {
				cancel()
			}
			begin := time.Now()
			err := verb(ctx)
			if took := time.Since(begin) - wait; took > time.Second {
				natstest.Latef(t, "%s, cancelled after %v: returned %v later", name, wait, took)
			}
			if !errors.Is(err, context.Canceled) || errors.Is(err, outcome.ErrUnknown) == errors.Is(err, outcome.ErrNotDelivered) && !strings.Contains(name, "batch") {
				t.Errorf("%s, cancelled after %v: %v", name, wait, err)
			}
			if wait == 0 && errors.Is(err, outcome.ErrUnknown) {
				t.Errorf("%s sent something with a ctx that had ended: %v", name, err)
			}
		}
	}
}

// The message of a dead letter goes to where it was. If its node is gone, another one gets it.
func TestReplayFindsANode(t *testing.T) {
	url := natstest.Start(t).URL()
	q := open(t, url, msgstore.Config{
		Node:      "sender",
		Gone:      func(id string) bool { return id == "gone" || id == "away" },
		MayReturn: func(id string) bool { return id == "away" },
		Choose:    func(_ string, h nats.Header) (string, bool) { return "b", h.Get("Catga-Select") == "color=red" },
	})
	nc := natstest.Dial(t, url)
	js := must(jetstream.New(nc))
	sent := must(nc.SubscribeSync("catga.test.>"))
	for was, is := range map[string]string{ // subjects without their prefix
		"work.k":        "work.k",
		"node.n.k":      "node.n.k",
		"node.gone.k":   "work.k",
		"node.n.-.k":    "node.n.-.k",
		"node.gone.-.k": "node.b.-.k",
		"node.gone.-.x": "node.gone.-.k", // no node matches its selector: it waits for one
		"all.k":         "node.n.k",      // the other nodes have handled it
		"all.away":      "node.away.k",   // its node may return
		"all.gone":      "",              // its node will not, and the others have handled it
		"all.red":       "",
		"":              "work.k", // another program has stored the letter
	} {
		letter := &nats.Msg{Subject: "catga.test.dead.k", Header: nats.Header{"Catga-Dead-Node": {"n"}, "Nats-Msg-Id": {was}}}
		if was == "all.red" {
			letter.Subject, letter.Header["Catga-Dead-Node"] = "catga.test.dead.red", []string{"gone"}
		}
		if was == "all.away" || was == "all.gone" {
			letter.Header["Catga-Dead-Node"] = []string{strings.TrimPrefix(was, "all.")}
		}
		if was != "" {
			letter.Header["Catga-Dead-Subject"] = []string{"catga.test." + was}
		}
		if strings.HasSuffix(was, "-.k") || was == "all.red" {
			letter.Header["Catga-Select"] = []string{"color=red"}
		}
		stored, err := js.PublishMsg(t.Context(), letter)
		if err != nil {
			t.Fatal(err)
		}
		err = q.DeadLetters().Replay(t.Context(), stored.Sequence)
		if (err != nil) != (is == "") {
			t.Fatalf("the replay of a message of %q returned %v", was, err)
		}
		if _ = must(sent.NextMsg(20 * time.Second)); is == "" { // That was the letter.
			continue
		}
		if m := must(sent.NextMsg(20 * time.Second)); m.Subject != "catga.test."+is {
			t.Errorf("a message of %q went to %s, want %s", was, m.Subject, is)
		}
	}
}

// A stream refuses messages while too many wait to be stored. They are sent again, but not all of them at once.
func TestBatchForABusyStream(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, natstest.ConfigText("jetstream { max_buffered_size: 1MB, sync_interval: always }")).URL()
	ms := make([]msgstore.Message, 600)
	for i := range ms {
		ms[i] = msgstore.Message{To: msgstore.Any, Kind: "k", Data: make([]byte, 100_000)}
	}
	for _, senders := range []int{1, 4} {
		var sending sync.WaitGroup
		for range senders {
			s := open(t, url, msgstore.Config{Node: "a"})
			sending.Go(func() {
				if errs := s.SendBatch(t.Context(), ms[:len(ms)/senders]); errs != nil {
					t.Errorf("%d senders: %v", senders, errors.Join(errs...))
				}
				if sent := s.NC.Stats().OutBytes; senders == 1 && sent > 150_000_000 {
					t.Errorf("60 MB were sent as %d MB", sent/1_000_000)
				}
			})
		}
		sending.Wait()
	}
}

// Many messages with one key are stored in order, also in a stream that takes no atomic batches.
func TestManyWithAKeyAreInOrder(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, natstest.ConfigText("jetstream { sync_interval: always }")).URL()
	s := open(t, url, msgstore.Config{Node: "a"})
	ms := make([]msgstore.Message, 2000)
	for i := range ms {
		ms[i] = msgstore.Message{To: msgstore.Key("a"), Kind: "k", Data: []byte(strconv.Itoa(i))}
	}
	stream := must(s.JS.Stream(t.Context(), s.Stream(msgstore.Keys)))
	for _, atomic := range []bool{true, false} {
		c := stream.CachedInfo().Config
		c.AllowAtomicPublish = atomic
		must(s.JS.UpdateStream(t.Context(), c))
		if errs := s.SendBatch(t.Context(), ms); errs != nil {
			t.Fatal(errors.Join(errs...))
		}
		batches := 0
		first := must(stream.Info(t.Context())).State.LastSeq - uint64(len(ms)) + 1
		for i, want := range ms {
			got := must(stream.GetMsg(t.Context(), first+uint64(i)))
			if string(got.Data) != string(want.Data) {
				t.Fatalf("atomic batches %v: message %d is %s", atomic, i, got.Data)
			}
			if got.Header.Get("Nats-Batch-Commit") != "" {
				batches++
			}
		}
		if batches > 0 && !atomic {
			t.Errorf("there are %d atomic batches", batches)
		}
	}
}

// A sender repeats a delayed message whose answer is late. The server stores it once: if it is slow, a batch would
// otherwise keep it busy with repeats for good, and a late one would undo a Cancel.
func TestRepeatOfADelayedMessage(t *testing.T) {
	t.Parallel()
	q := open(t, natstest.Start(t).URL(), msgstore.Config{Node: "a"})
	sent := must(q.NC.SubscribeSync("catga.test.later.>"))
	if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "reminder", After: time.Hour}); err != nil {
		t.Fatal(err)
	}
	m := must(sent.NextMsgWithContext(t.Context()))
	if err := q.Cancel(t.Context(), "reminder"); err != nil {
		t.Fatal(err)
	}
	must(q.JS.PublishMsg(t.Context(), &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}))
	if err := q.Cancel(t.Context(), "reminder"); !errors.Is(err, outcome.ErrNotDelayed) {
		t.Errorf("the repeat is stored: %v", err)
	}
}
