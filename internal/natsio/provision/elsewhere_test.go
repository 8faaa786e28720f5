package provision

import (
	"errors"
	"testing"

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
