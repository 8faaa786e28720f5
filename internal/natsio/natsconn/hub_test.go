package natsconn

import (
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestHubSharesSubscriptions(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	hub, a, b := NewHub(nc), make(chan *nats.Msg, 1), make(chan *nats.Msg, 1)
	subscribe := func(pattern, subject string, feed chan *nats.Msg) func() {
		stop, err := hub.Subscribe(pattern, subject, feed)
		if err != nil {
			t.Fatal(err)
		}
		return stop
	}
	send := func(subject string) {
		if err := nc.Publish(subject, nil); err != nil {
			t.Fatal(err)
		}
	}
	stopA, stopB := subscribe("x.*", "x.a", a), subscribe("x.*", "x.b", b)
	if n := nc.NumSubscriptions(); n != 1 {
		t.Errorf("%d subscriptions, want 1", n)
	}
	send("x.c") // for nobody
	send("x.b")
	if m := <-b; m.Subject != "x.b" {
		t.Error("b got", m.Subject)
	}
	send("x.a")
	if m := <-a; m.Subject != "x.a" {
		t.Error("a got", m.Subject)
	}
	stopA()
	send("x.a")
	send("x.b")
	if m := <-b; m.Subject != "x.b" || len(a) > 0 {
		t.Error("b got", m.Subject, "and a, which has stopped,", len(a))
	}
	stopB()
	if n := nc.NumSubscriptions(); n != 0 {
		t.Errorf("%d subscriptions are left", n)
	}
	subscribe("x.*", "x.a", a)()
}

func TestHubFeedsEverySubscriberOfASubject(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		hub := NewHub(nc)
		feeds := make([]chan *nats.Msg, 3)
		stops := make([]func(), len(feeds))
		for i := range feeds {
			feeds[i] = make(chan *nats.Msg, len(feeds))
			stop, err := hub.Subscribe("x.*", "x.a", feeds[i])
			if err != nil {
				t.Fatal(err)
			}
			stops[i] = stop
		}

		for _, stop := range stops {
			if err := nc.Publish("x.a", nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			stop()
		}

		for i, feed := range feeds {
			if len(feed) != i+1 {
				t.Errorf("feed %d got %d messages, want %d", i, len(feed), i+1)
			}
		}
	})
}
