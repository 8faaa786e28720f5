package provision

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// A server that creates a stream takes its messages a moment before it admits that there is such a stream.
func TestStreamThatIsBeingCreatedIsNotElsewhere(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	asked := make(chan struct{}, 2)
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = nc.Subscribe("s", func(m *nats.Msg) {
			_ = m.Respond([]byte(`{"stream": "S"}`))
			asked <- struct{}{}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := CheckSingleJetStream(t.Context(), nc, "S", "s", 0, openNothing); !errors.Is(err, ErrSecondJetStream) {
		t.Errorf("a stream that never appears: %v", err)
	}
	<-asked
	found := make(chan error)
	go func() { found <- CheckSingleJetStream(t.Context(), nc, "S", "s", 0, openNothing) }()
	<-asked
	natsio.Sleep(t.Context(), natsio.RequestTimeout/10)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}); err != nil {
		t.Error(err)
	}
	if err := <-found; err != nil {
		t.Error(err)
	}
}

func openNothing() error { return nil }

func TestDeposedLeaderIsNoSecondJetStream(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for silence, want := range map[time.Duration]error{time.Millisecond: ErrSecondJetStream, time.Minute: nil} {
		srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoSystemAccount: true})
		if err != nil {
			t.Fatal(err)
		}
		srv.Start()
		t.Cleanup(srv.Shutdown)
		nc, err := nats.Connect("", nats.InProcessServer(srv))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		answer := func(subject, reply string) {
			if _, err := nc.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond([]byte(reply)) }); err != nil {
				t.Fatal(err)
			}
		}
		answer("s", `{"stream": "S"}`)
		answer("s", `{"stream": "S"}`)
		answer("$JS.API.STREAM.INFO.S",
			fmt.Sprintf(`{"cluster": {"leader": "a", "replicas": [{"name": "b", "active": 1}, {"name": "c", "active": %d}]}}`, silence))
		if err := CheckSingleJetStream(t.Context(), nc, "S", "s", time.Minute, openNothing); !errors.Is(err, want) {
			t.Errorf("with a replica that has been silent for %v: got %v, want %v", silence, err, want)
		}
	}
}
