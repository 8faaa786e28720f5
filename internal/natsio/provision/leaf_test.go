package provision

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestElsewhere(t *testing.T) {
	t.Parallel()
	hub, leaf := natstest.StartLeaf(t)
	a, b := natstest.Dial(t, hub.URL()), natstest.Dial(t, leaf.URL())
	look := func(nc *nats.Conn) error {
		return CheckSingleJetStream(t.Context(), nc, "shop", "shop.work.x", 10*time.Second, openNothing)
	}
	soon := func(nc *nats.Conn) error {
		return CheckSingleJetStream(t.Context(), nc, "shop", "shop.work.x", 50*time.Millisecond, openNothing)
	}
	want := jetstream.StreamConfig{Name: "shop", Subjects: []string{"shop.work.>"}}
	if err := errors.Join(look(a), look(b)); err != nil {
		t.Error("there is no stream:", err)
	}
	if err := Ensure(t.Context(), a, Options{}, want); err != nil {
		t.Fatal(err)
	}
	if err := soon(a); err != nil {
		t.Error("only this node's JetStream has the stream:", err)
	}
	natstest.Eventually(t, "the leaf node knows of the stream", func() bool { return errors.Is(look(b), ErrSecondJetStream) })
	if err := Ensure(t.Context(), b, Options{}, want); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "both know of both streams", func() bool { return errors.Is(look(a), ErrSecondJetStream) && errors.Is(look(b), ErrSecondJetStream) })
}
