package natsconn

import (
	"testing"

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
