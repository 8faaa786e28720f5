package queue_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestSendToAnyToOneAndToAll(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var a, b runs
	qa := join(t, url, "a", a.kind())
	join(t, url, "b", b.kind())
	for i := range 100 {
		send(t, qa, msgstore.Any, fmt.Sprint("any", i))
		send(t, qa, msgstore.All, fmt.Sprint("all", i))
		send(t, qa, msgstore.Node("b"), fmt.Sprint("b", i))
	}
	natstest.Eventually(t, "all are handled", func() bool { return a.len()+b.len() == 400 })
	for i := range 100 {
		if any, all, one := fmt.Sprint("any", i), fmt.Sprint("all", i), fmt.Sprint("b", i); a.of(any)+b.of(any) != 1 || a.of(all) != 1 || b.of(all) != 1 || a.of(one) != 0 || b.of(one) != 1 {
			t.Errorf("%d: %v %v", i, a.n, b.n)
		}
	}
	if a.len() < 130 || b.len() < 230 {
		t.Errorf("the work is not shared: %d, %d", a.len(), b.len())
	}
	fanout := stream(t, url, "FANOUT")
	natstest.Eventually(t, "the broadcasts are acknowledged and purged", func() bool {
		if _, err := qa.PurgeBroadcasts(t.Context()); err != nil {
			t.Fatal(err)
		}
		info, err := fanout.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return info.State.Msgs == 0
	})
	for _, name := range []string{"WORK", "MAIL"} {
		holds(t, url, name, 0)
	}
}

func TestRepeatOfAnIDIsADuplicate(t *testing.T) {
	t.Parallel()
	q := open(t, natstest.Start(t).URL(), config{Node: "a"})
	m := msgstore.Message{To: msgstore.Any, Kind: "k", ID: "x"}
	other := m
	other.Kind = "other"
	if err := errors.Join(q.Send(t.Context(), m), q.Send(t.Context(), other)); err != nil {
		t.Error(err)
	}
	if err := q.Send(t.Context(), m); !errors.Is(err, outcome.ErrDuplicate) {
		t.Errorf("%v", err)
	}
	errs := q.SendBatch(t.Context(), []msgstore.Message{m, {To: msgstore.Any, Kind: "k"}})
	if len(errs) != 2 || !errors.Is(errs[0], outcome.ErrDuplicate) || errs[1] != nil {
		t.Errorf("%v", errs)
	}
}

// A full stream refuses each message by itself, and takes messages again when some are handled.
func TestFullStream(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	q := open(t, url, config{Node: "a", Streams: provision.Options{MaxBytes: 1 << 20}})
	batch := make([]msgstore.Message, 20)
	for i := range batch {
		batch[i] = msgstore.Message{To: msgstore.Any, Kind: "k", Data: make([]byte, 100_000)}
	}
	stored := 0
	for _, err := range q.SendBatch(t.Context(), batch) {
		if err == nil {
			stored++
		} else if !errors.Is(err, outcome.ErrNotDelivered) || !errors.Is(err, outcome.ErrFull) {
			t.Error(err)
		}
	}
	if stored != 10 {
		t.Errorf("%d of 20 are stored", stored)
	}
	var ran runs
	join(t, url, "b", ran.kind())
	natstest.Eventually(t, "there is room again", func() bool { return q.Send(t.Context(), batch[0]) == nil })
	natstest.Eventually(t, "all that is stored is handled", func() bool { return ran.len() == 11 })
}

// A handler is busy while its node handles many others. They do not fill the mailbox, though it keeps everything
// behind a message that runs.
func TestSlowHandlerDoesNotFillTheMailbox(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	end := make(chan struct{})
	q := join(t, url, "a", handler.Kind{Handle: handle(func(_ context.Context, m *handler.Message) error {
		if ran.add(m.ID); m.ID == "slow" {
			<-end
		}
		return nil
	})})
	send(t, q, msgstore.Node("a"), "slow")
	natstest.Eventually(t, "it runs", func() bool { return ran.len() == 1 })
	batch := make([]msgstore.Message, 1000)
	for i := range batch {
		batch[i] = msgstore.Message{To: msgstore.Node("a"), Kind: "k"}
	}
	for sent := 1; sent <= 15_000; {
		if errs := q.SendBatch(t.Context(), batch); errs != nil {
			t.Fatalf("after %d messages: %v", sent, errors.Join(errs...))
		}
		sent += len(batch)
		natstest.Eventually(t, "they are handled", func() bool { return ran.len() == sent })
		time.Sleep(time.Second / 3) // Leave time for a purge.
	}
	close(end)
	holds(t, url, "MAIL", 0)
	holds(t, url, "LATER", 0)
	if ran.of("slow") != 1 {
		t.Errorf("the slow one ran %d times", ran.of("slow"))
	}
}

// Someone deletes the consumers and the streams. The node creates them again.
func TestDeletedByHand(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var ran runs
	q := join(t, url, "a", ran.kind())
	js := must(jetstream.New(natstest.Dial(t, url)))
	work := "catga_" + cluster + "_WORK"
	for i, remove := range []func() error{
		func() error { return js.DeleteConsumer(t.Context(), work, "w:k") },
		func() error { return js.DeleteStream(t.Context(), work) },
	} {
		if err := remove(); err != nil {
			t.Fatal(err)
		}
		send(t, q, msgstore.Any, fmt.Sprint(i))
		natstest.Eventually(t, "it is handled", func() bool { return ran.of(fmt.Sprint(i)) > 0 })
	}
}
